// The request that commits checks and writes in a namespace of the mode txn.
import { check64, EMPTY, toBuffer } from './bytes.js';
import { TxnCheck, TxnRequest, TxnResponse, TxnWrite } from './generated/txnpb.js';
import { CheckKind, Code, Method, WriteKind } from './generated/wirepb.js';
import type { Keyspace } from './keyspace.js';
import { checkAtLeast } from './options.js';
import type { Result } from './response.js';
import type { Limits } from './tasks.js';

/** When a key is deleted. Give at most one of the two. */
export interface Expiry {
  /** The time to live in milliseconds. */
  ttl?: number | undefined;
  /** The key lives as long as this lease or lock. */
  lease?: { readonly key: Uint8Array; readonly token: bigint } | undefined;
}

const TXN = { method: Method.TXN, request: TxnRequest, response: TxnResponse };

/** @internal Version 0 means that the key is absent. */
export function versionCheck(key: Buffer, version: bigint): TxnCheck {
  const kind = check64('the version', version) ? CheckKind.VERSION : CheckKind.ABSENT;
  return TxnCheck.create({ kind, key, version });
}

/** @internal */
export function leaseKey(lease: Expiry['lease']): Buffer {
  if (lease?.key === undefined) throw new TypeError('a lease must be the awaited result of db.lease() or db.lock()');
  return toBuffer(lease.key);
}

/** @internal */
export function putWrite(key: Buffer, value: Buffer, { ttl, lease }: Expiry = {}): TxnWrite {
  if (ttl !== undefined && lease) throw new TypeError('a key has either a ttl or a lease');
  return TxnWrite.create({
    kind: WriteKind.PUT,
    key,
    value,
    ttlMs:
      ttl === undefined || ttl === Infinity
        ? undefined
        : check64('ttl', BigInt(Math.ceil(checkAtLeast('ttl', ttl, 1)))),
    leaseKey: lease && leaseKey(lease),
    leaseVersion: lease && check64('the token', lease.token),
  });
}

/** @internal */
export function addWrite(key: Buffer, delta: bigint | number): TxnWrite {
  return TxnWrite.create({ kind: WriteKind.ADD, key, delta: check64('the sum', BigInt(delta), true) });
}

/** @internal Resolves also if a check has failed: then the status is CONFLICT. */
export function commit(
  keyspace: Keyspace,
  checks: TxnCheck[],
  writes: TxnWrite[],
  limits: Limits,
  { isUrgent = false, place = 0n } = {},
): Promise<Result<TxnResponse>> {
  let key = (writes[0] ?? checks[0])?.key ?? EMPTY;
  for (const write of writes) if (Buffer.compare(write.key, key) < 0) key = write.key;
  const write = writes.length > 0 ? keyspace.newWrite() : undefined;
  return keyspace.send(TXN, { key, checks, writes }, limits, { write, isUrgent, place, accepts: [Code.CONFLICT] });
}
