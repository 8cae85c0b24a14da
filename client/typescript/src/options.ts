// The options of connect() and of single calls.
import { lstatSync } from 'node:fs';

/** Durations are in milliseconds. */
export interface ConnectOptions {
  /** `host:port`; several as a list, or with commas. Default: `$FLOTILLA_ENDPOINT`, else 127.0.0.1:7700. */
  endpoints?: string | readonly string[] | undefined;
  /** Default: `default`. */
  namespace?: string | undefined;
  /** The time for each call, with all its retries. Default: 10,000. */
  timeout?: number | undefined;
  /** Aborts `connect()`, but not the later calls. */
  signal?: AbortSignal | undefined;
  /** 32 hexadecimal digits. Nodes of other clusters are refused. Default: the cluster that the endpoints belong to. */
  clusterId?: string | undefined;
  /** The certificate of the cluster's authority. It turns TLS on. Default: the files in `$FLOTILLA_CERTS`. */
  caFile?: string | undefined;
  /** The user's certificate. */
  certFile?: string | undefined;
  /** The key of the user's certificate. */
  keyFile?: string | undefined;
  /** A list of revoked certificates. */
  crlFile?: string | undefined;
  /** The common names of nodes, with `*` for any text. Required if a tool other than Flotilla made their certificates. */
  nodeNames?: readonly string[] | undefined;
  /** Logs in as this user. It needs `password` and `caFile`. */
  user?: string | undefined;
  password?: string | undefined;
}

export interface CallOptions {
  /** The time for this call in milliseconds, with all its retries. */
  timeout?: number | undefined;
  /** Ends the call with an `AbortError`, or with an `UndeterminedError` if its write may have been applied. */
  signal?: AbortSignal | undefined;
}

/** @internal Throws unless `options` is absent, or an object that has only these names. */
export function checkOptions(options: unknown, names: readonly string[]): void {
  if (options === undefined) return;
  if (typeof options !== 'object' || ArrayBuffer.isView(options))
    throw new TypeError(`the options must be an object: { ${names.join(', ')} }`);
  for (const name of Object.keys(options ?? {}))
    if (!names.includes(name)) throw new TypeError(`there is no option "${name}", only ${names.join(', ')}`);
}

/** @internal */
export const CALL_OPTIONS = ['timeout', 'signal'];
const TLS_OPTIONS = ['caFile', 'certFile', 'keyFile', 'crlFile', 'nodeNames', 'user', 'password'];

/** A revocation list that cannot be read must cause an error, so only its certain absence counts. */
function mayExist(path: string): boolean {
  try {
    return lstatSync(path, { throwIfNoEntry: false }) !== undefined;
  } catch {
    return true;
  }
}

/** @internal Checks the options, and completes them from the variables that the command line reads. */
export function withEnvironment(given: ConnectOptions): ConnectOptions {
  checkOptions(given, ['endpoints', 'namespace', 'clusterId', ...TLS_OPTIONS, ...CALL_OPTIONS]);
  const variable = (name: string) => (process.env[name] === '' ? undefined : process.env[name]);
  const [options, certs] = [{ ...given }, variable('FLOTILLA_CERTS')];
  options.endpoints ??= variable('FLOTILLA_ENDPOINT');
  options.nodeNames ??= variable('FLOTILLA_NODE_NAMES')?.split(',');
  if (options.certFile === undefined) options.user ??= variable('FLOTILLA_USER');
  if (options.user !== undefined) options.password ??= variable('FLOTILLA_PASSWORD');
  if (certs === undefined || options.caFile !== undefined) return options;
  options.caFile = `${certs}/ca.crt`;
  if (mayExist(`${certs}/ca.crl`)) options.crlFile ??= `${certs}/ca.crl`;
  if ((options.user ?? options.certFile ?? options.keyFile) !== undefined) return options;
  return { ...options, certFile: `${certs}/user.crt`, keyFile: `${certs}/user.key` };
}

/** @internal Throws unless `value` is a number of at least `least`. */
export function checkAtLeast(name: string, value: number, least: number): number {
  if (typeof value !== 'number') throw new TypeError(`${name} must be a number, not ${typeof value}`);
  if (!(value >= least)) throw new RangeError(`${name} must be at least ${least}, not ${value}`);
  return value;
}
