// The driver for the conformance suite (tests/conformance/README.md).
import { createInterface } from 'node:readline';
import * as flotilla from '../src/index.js';

/** Each operation uses some of these fields. */
interface Request {
  id: number;
  op: string;
  timeout_ms: number;
  target: number;
  endpoints: string;
  namespace: string;
  cluster_id?: string;
  ca_file?: string;
  cert_file?: string;
  key_file?: string;
  user?: string;
  password?: string;
  name: string;
  key: string;
  value: string;
  start: string;
  end?: string;
  limit?: number;
  reverse?: boolean;
  expected: string;
  delta: string;
  mark?: string;
  ttl_ms?: number;
  lease?: string;
  wait: boolean;
  procedure: string;
  arguments: string[];
  writes: Request[];
  steps: Request[];
}

class GivenUp extends Error {}

let db: flotilla.Client;
const running = new Map<number, AbortController>();
const watches = new Map<string, flotilla.Watch>();
const leases = new Map<string, flotilla.Lease>();

const bytes = (text: string) => Buffer.from(text, 'hex');
const hex = (value: Uint8Array | string | undefined) =>
  value === undefined ? null : Buffer.from(value).toString('hex');
const pair = ({ key, value }: flotilla.Row) => [hex(key), hex(value)];
const rangeOf = ({ start, end }: Request) => ({ start: bytes(start), end: end === undefined ? end : bytes(end) });
const codeOf = (error: flotilla.FlotillaError) =>
  error instanceof flotilla.UndeterminedError ? 'UNDETERMINED' : error.code;

function named<T>(objects: Map<string, T>, name = ''): T {
  const object = objects.get(name);
  if (!object) throw new Error(`nothing has the name "${name}"`);
  return object;
}

function writeOf(r: Request): flotilla.BatchWrite {
  if (r.op === 'delete') return { op: 'delete', key: bytes(r.key) };
  const fields = { key: bytes(r.key), value: bytes(r.value) };
  return r.op === 'put' ? { op: 'put', ...fields } : { op: 'casPut', expected: BigInt(r.expected), ...fields };
}

async function runSteps(tx: flotilla.Transaction, steps: Request[]): Promise<object> {
  const reads = [];
  for (const step of steps) {
    if (step.op === 'get' || step.op === 'append') {
      const value = await tx.get(bytes(step.key));
      reads.push(hex(value));
      if (step.op === 'append') tx.put(bytes(step.key), bytes((hex(value) ?? '') + step.value));
    } else if (step.op === 'scan') reads.push((await tx.scan(rangeOf(step))).map(pair));
    else if (step.op === 'put') tx.put(bytes(step.key), bytes(step.value));
    else if (step.op === 'delete') tx.delete(bytes(step.key));
    else if (step.op === 'add') tx.add(bytes(step.key), BigInt(step.delta));
    else if (step.op === 'check_lease') tx.checkLease(named(leases, step.lease));
    else throw new GivenUp();
  }
  return { reads };
}

const operations: Record<string, (r: Request, options: flotilla.CallOptions) => unknown> = {
  hello: () => ({ features: ['concurrent', 'cancel', 'environment'] }),
  cancel: (r) => running.get(r.target)?.abort(),
  async connect(r, options) {
    const files = { caFile: r.ca_file, certFile: r.cert_file, keyFile: r.key_file };
    const { endpoints, namespace, user, password } = r;
    db = await flotilla.connect({
      endpoints,
      namespace,
      clusterId: r.cluster_id,
      user,
      password,
      ...files,
      ...options,
    });
  },
  get: async (r, options) => ({ value: hex(await db.get(bytes(r.key), options)) }),
  put(r, options) {
    const lease = r.lease === undefined ? undefined : named(leases, r.lease);
    return db.put(bytes(r.key), bytes(r.value), { ttl: r.ttl_ms, lease, ...options });
  },
  delete: (r, options) => db.delete(bytes(r.key), options),
  async cas_get(r, options) {
    const { value, version } = await db.casGet(bytes(r.key), options);
    return { value: hex(value), version };
  },
  cas_put: async (r, options) => ({
    version: await db.casPut(bytes(r.key), BigInt(r.expected), bytes(r.value), options),
  }),
  cas_delete: async (r, options) => ({ version: await db.casDelete(bytes(r.key), BigInt(r.expected), options) }),
  async scan(r, options) {
    const rows = [];
    for await (const row of db.scan({ ...rangeOf(r), limit: r.limit, reverse: r.reverse, ...options }))
      rows.push(pair(row));
    return { rows };
  },
  async batch(r, options) {
    const results = await db.batch(r.writes.map(writeOf), options).catch((error: unknown) => {
      if (error instanceof flotilla.FlotillaError && error.results) return error.results;
      throw error;
    });
    return { results: results.map((result) => (typeof result === 'bigint' ? 'OK' : codeOf(result))) };
  },
  txn: (r, options) => db.transaction((tx) => runSteps(tx, r.steps), options),
  call: async (r, options) => ({
    result: hex((await db.call(r.procedure, r.arguments.map(bytes), options)) as string | Buffer),
  }),
  async watch(r, options) {
    const mark = r.mark === undefined ? undefined : BigInt(r.mark);
    watches.set(r.name, await db.watch({ ...rangeOf(r), mark, previous: true, ...options }));
  },
  async watch_next(r, options) {
    const watch = named(watches, r.name);
    const { value: event } = await watch.next(options);
    if (!event) throw new flotilla.AbortError('the watch is closed');
    const { kind, key, value, previous, version, stamp } = event;
    return { kind, key: hex(key), value: hex(value), previous: hex(previous), version, stamp, mark: watch.mark };
  },
  watch_close: (r) => named(watches, r.name).close(),
  async lease(r, options) {
    leases.set(r.name, await db.lease({ ttl: r.ttl_ms, ...options }));
  },
  async lock(r, options) {
    const lock = await db.lock(bytes(r.key), { ttl: r.ttl_ms, wait: r.wait, ...options });
    leases.set(r.name, lock);
    return { token: lock.token };
  },
  held: (r) => ({ held: named(leases, r.name).left > 0 }),
  revoke: (r, options) => named(leases, r.name).revoke(options),
};

function replyTo(error: unknown): object {
  if (error instanceof GivenUp) return { error: 'FAILED', message: 'the transaction has given up' };
  if (!(error instanceof flotilla.FlotillaError)) return { error: 'INVALID_ARGUMENT', message: String(error) };
  const version = error instanceof flotilla.ConflictError ? error.version : undefined;
  return { error: codeOf(error), message: error.message, version };
}

async function serve(request: Request): Promise<void> {
  const controller = new AbortController();
  running.set(request.id, controller);
  let reply: unknown;
  try {
    const operation = operations[request.op];
    if (!operation) throw new Error(`there is no operation "${request.op}"`);
    reply = await operation(request, { timeout: request.timeout_ms, signal: controller.signal });
  } catch (error) {
    reply = replyTo(error);
  }
  running.delete(request.id);
  const decimal = (_: string, value: unknown) => (typeof value === 'bigint' ? value.toString() : value);
  console.log(JSON.stringify({ id: request.id, ...(reply as object) }, decimal));
}

createInterface({ input: process.stdin })
  .on('line', (line) => void serve(JSON.parse(line) as Request))
  .on('close', () => (db as flotilla.Client | undefined)?.close());
