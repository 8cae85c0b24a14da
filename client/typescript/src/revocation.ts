// Revocation lists. Node.js can apply them itself, but then it refuses all nodes once a list has expired, and it
// cannot be told to overlook only that error.
import { verify, X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate } from 'node:tls';

const [INTEGER, SEQUENCE] = [0x02, 0x30];
const DIGESTS = ['sha256', 'sha384', 'sha512'];

/** Returns the parts of a PEM file that have this label. */
export const pemBlocks = (text: string, label: string): string[] =>
  text.match(new RegExp(`-----BEGIN ${label}-----[^-]*-----END ${label}-----`, 'g')) ?? [];

/** Divides DER into its elements. Throws if it is malformed. */
export function elementsOf(der: Buffer = Buffer.alloc(0)): { tag: number; whole: Buffer; content: Buffer }[] {
  const elements = [];
  for (let at = 0, end; at < der.length; at = end) {
    const first = der.readUInt8(at + 1);
    const start = at + 2 + (first < 0x80 ? 0 : first - 0x80);
    end = start + (first < 0x80 ? first : der.readUIntBE(at + 2, first - 0x80));
    if (end > der.length) throw new RangeError('a DER element is cut off');
    elements.push({ tag: der.readUInt8(at), whole: der.subarray(at, end), content: der.subarray(start, end) });
  }
  return elements;
}

/** Returns the serial numbers on a list (RFC 5280, 5.1), or nothing if the authority has not signed it. */
function serialsOn(pem: string, { publicKey }: X509Certificate): (Buffer | undefined)[] | undefined {
  const [body, , signature] = elementsOf(elementsOf(Buffer.from(pem.replace(/-----.*/g, ''), 'base64'))[0]?.content);
  const digests = publicKey.asymmetricKeyType?.startsWith('ed') ? [null] : DIGESTS;
  if (
    !body ||
    !signature ||
    !digests.some((name) => verify(name, body.whole, publicKey, signature.content.subarray(1)))
  )
    return undefined;
  const [, , entries] = elementsOf(body.content).filter(({ tag }) => tag === SEQUENCE); // after algorithm and issuer
  return elementsOf(entries?.content).map(({ content }) => elementsOf(content)[0]?.content);
}

/** Throws unless each authority from the node up to a trusted one has a list that does not revoke the link below it. */
export function checkRevocation(node: DetailedPeerCertificate, trusted: X509Certificate[], lists: string[]): void {
  const links = new Set([node]);
  const issuerOf = (link: Partial<DetailedPeerCertificate>) => link.issuerCertificate;
  for (const link of links) links.add(issuerOf(link) ?? link);
  // Node.js has joined these by their names, so they may differ from the chain that it has verified.
  const chain = [...links].map(({ raw }) => new X509Certificate(raw));
  const top = chain.map((link) => trusted.some(({ raw }) => raw.equals(link.raw))).lastIndexOf(true);
  if (top < 0) throw new Error('its chain does not lead to caFile');
  chain.slice(0, top + 1).reduce((link, issuer) => {
    if (!issuer.ca || !link.verify(issuer.publicKey)) throw new Error('its chain has a wrong certificate');
    const revoked = lists.map((list) => serialsOn(list, issuer));
    if (!revoked.some(Boolean)) throw new Error(`crlFile has no list that "${issuer.subject}" has signed`);
    const fields = elementsOf(elementsOf(elementsOf(link.raw)[0]?.content)[0]?.content);
    const serial = fields.find(({ tag }) => tag === INTEGER)?.content;
    if (!serial || revoked.flat().some((other) => other?.equals(serial))) throw new Error('it is revoked');
    return issuer;
  });
}
