// Optimistic transactions. Writes stay in the client until the commit, and each read leaves a check for it:
//
//   a key with a value   it still has this version
//   an absent key        it is unchanged since the read
//   a page of a scan     so is its range, up to the last key that a scan with a limit has returned
import {
  type Bytes,
  contains,
  EMPTY,
  endFields,
  isBefore,
  keyAfter,
  lastKey,
  type Span,
  spanOf,
  toBuffer,
} from './bytes.js';
import { addWrite, commit, type Expiry, leaseKey, putWrite, versionCheck } from './commit.js';
import { AbortError, ConflictError, FlotillaError, UnavailableError, UndeterminedError } from './errors.js';
import { TxnCheck, TxnReadRequest, TxnReadResponse, TxnWrite } from './generated/txnpb.js';
import { CheckKind, Code, Method, WriteKind } from './generated/wirepb.js';
import type { Keyspace } from './keyspace.js';
import { checkOptions } from './options.js';
import { limitOf, PAGE_ROWS, RANGE_OPTIONS, restOf, type Row, type ScanRange } from './scan.js';
import { backoff, type Limits, now } from './tasks.js';

/** What a key must be like at the commit. Version 0 means that it is absent. */
export type Condition = { version: bigint } | { value: Bytes } | { exists: boolean };

/** One attempt of a transaction. Its reads see its own writes, which are applied together at the commit. */
export interface Transaction {
  /** Returns the value, or `undefined` if the key is absent. */
  get(key: Bytes): Promise<Buffer | undefined>;
  /** Returns the rows of a range. The commit fails if another client changes the part that was read. */
  scan(range?: ScanRange): Promise<Row[]>;
  put(key: Bytes, value: Bytes, expiry?: Expiry): void;
  delete(key: Bytes): void;
  /** Adds to a decimal counter without reading it, so concurrent additions do not conflict. */
  add(key: Bytes, delta: bigint | number): void;
  /** The transaction fails with a `ConflictError` unless the condition holds at the commit. */
  check(key: Bytes, condition: Condition): void;
  /** The transaction fails with a `ConflictError` unless the lease or lock is held at the commit. */
  checkLease(lease: NonNullable<Expiry['lease']>): void;
}

/** In a check of the kinds RANGE and UNCHANGED, this version says that the timestamp is from a read. */
const FROM_READ = 1n;

const READ = { method: Method.TXN_READ, request: TxnReadRequest, response: TxnReadResponse };

const nameOf = (key: Buffer): string => key.toString('latin1');

function forgottenAwait(): never {
  throw new TypeError("the transaction's function must await each tx.get() and tx.scan(); nothing was written");
}

/** Returns the value that a key has after a write. */
function apply(write: TxnWrite | undefined, value: Buffer | undefined): Buffer | undefined {
  if (write === undefined) return value;
  if (write.kind !== WriteKind.ADD) return write.kind === WriteKind.PUT ? Buffer.from(write.value) : undefined;
  const text = value?.toString('latin1') ?? '0';
  if (!/^-?\d{1,19}$/.test(text))
    throw new FlotillaError('NOT_A_NUMBER', 'cannot add to a value that is no decimal number');
  const sum = BigInt(text) + write.delta;
  if (BigInt.asIntN(64, sum) !== sum) throw new FlotillaError('OVERFLOW', 'the sum does not fit into 64 bits');
  return Buffer.from(sum.toString());
}

/** @internal */
export function read(keyspace: Keyspace, key: Buffer, limits: Limits) {
  return keyspace.send(READ, TxnReadRequest.create({ key }), limits);
}

/** What the last conflict has told a transaction about its place among its rivals. */
interface Line {
  place: bigint;
  /** Other writers wait for the next attempt, until it makes a request to commit. */
  hasTurn: boolean;
}

class Attempt implements Transaction {
  readonly #reads: TxnCheck[] = [];
  readonly #conditions: TxnCheck[] = [];
  readonly #writes = new Map<string, TxnWrite>();
  readonly #values = new Map<string, Promise<Buffer | undefined>>();
  #pendingReads = 0;
  #hasEnded = false;

  constructor(
    private readonly keyspace: Keyspace,
    private readonly limits: Limits,
    private readonly line: Line,
  ) {}

  get(key: Bytes): Promise<Buffer | undefined> {
    return this.#track(this.#get(key));
  }

  scan(range: ScanRange = {}): Promise<Row[]> {
    return this.#track(this.#scan(range));
  }

  /** Counts a read until it ends. Its promise throws if it is converted to a string or number. */
  #track<T>(promise: Promise<T>): Promise<T> {
    const end = () => this.#pendingReads--;
    this.#pendingReads++;
    promise.then(end, end);
    return Object.assign(promise, { toString: forgottenAwait });
  }

  async #get(bytes: Bytes): Promise<Buffer | undefined> {
    const key = this.#enter(bytes);
    const write = this.#writes.get(nameOf(key));
    if (write && write.kind !== WriteKind.ADD) return apply(write, undefined);
    const stored = this.#values.get(nameOf(key)) ?? this.#fetch(key);
    this.#values.set(nameOf(key), stored);
    const value = await stored;
    return apply(write, value && Buffer.from(value));
  }

  async #fetch(key: Buffer): Promise<Buffer | undefined> {
    const { rows, readStamp } = await read(this.keyspace, key, this.limits);
    const [row] = rows;
    const unchanged = { kind: CheckKind.UNCHANGED, key, version: FROM_READ, readStamp };
    this.#reads.push(row ? versionCheck(key, row.version) : TxnCheck.create(unchanged));
    return row?.value;
  }

  async #scan(range: ScanRange): Promise<Row[]> {
    checkOptions(range, RANGE_OPTIONS);
    this.#enter('');
    const [reverse, limit, writes] = [range.reverse ?? false, limitOf(range), [...this.#writes.values()]];
    const rows: Row[] = [];
    let span: Span | undefined = spanOf(range);
    while (span && rows.length < limit && isBefore(span.start, span.end)) {
      const left = limit - rows.length;
      const fields = { key: span.start, ...endFields(span.end), limit: Math.min(left, PAGE_ROWS), reverse };
      const route = { key: reverse ? lastKey(span) : span.start };
      const page: TxnReadResponse = await this.keyspace.send(READ, TxnReadRequest.create(fields), this.limits, route);
      const rest: Span | undefined = page.more ? restOf(span, page.nextKey, reverse) : undefined;
      let { start, end } = page.more ? restOf(span, page.nextKey, !reverse) : span;
      const own = writes.filter(({ key }) => contains({ start, end }, key));
      const found = overlay(page.rows, own, reverse).slice(0, left);
      const last = found[left - 1]?.key;
      if (last && reverse) start = last;
      else if (last) end = keyAfter(last);
      const unchanged = { kind: CheckKind.RANGE, key: start, endKey: end ?? EMPTY, version: FROM_READ };
      this.#reads.push(TxnCheck.create({ ...unchanged, readStamp: page.readStamp }));
      for (const { key, value } of found) rows.push({ key: Buffer.from(key), value });
      span = rest;
    }
    return rows;
  }

  put(key: Bytes, value: Bytes, expiry?: Expiry): void {
    checkOptions(expiry, ['ttl', 'lease']);
    this.#keep(putWrite(this.#enter(key), toBuffer(value), expiry));
  }

  delete(key: Bytes): void {
    this.#keep(TxnWrite.create({ kind: WriteKind.DELETE, key: this.#enter(key) }));
  }

  add(key: Bytes, delta: bigint | number): void {
    const add = addWrite(this.#enter(key), delta);
    const old = this.#writes.get(nameOf(add.key));
    if (!old || old.kind === WriteKind.ADD) this.#keep(addWrite(add.key, add.delta + (old?.delta ?? 0n)));
    else this.#keep({ ...old, kind: WriteKind.PUT, value: apply(add, apply(old, undefined)) ?? EMPTY });
  }

  check(bytes: Bytes, condition: Condition): void {
    const key = this.#enter(bytes);
    if ('version' in condition) this.#conditions.push(versionCheck(key, condition.version));
    else if ('exists' in condition)
      this.#conditions.push(TxnCheck.create({ kind: condition.exists ? CheckKind.EXISTS : CheckKind.ABSENT, key }));
    else this.#conditions.push(TxnCheck.create({ kind: CheckKind.VALUE, key, value: toBuffer(condition.value) }));
  }

  checkLease(lease: NonNullable<Expiry['lease']>): void {
    this.check(leaseKey(lease), { version: lease.token });
  }

  #enter(key: Bytes): Buffer {
    if (this.#hasEnded)
      throw new FlotillaError('FAILED_PRECONDITION', 'the transaction has ended: await its calls inside its function');
    return toBuffer(key);
  }

  #keep(write: TxnWrite): void {
    this.#writes.set(nameOf(write.key), write);
  }

  /** Runs the function and commits. Returns nothing if the attempt must be repeated. */
  async run<T>(body: (tx: Transaction) => T | Promise<T>): Promise<{ result: T } | undefined> {
    try {
      const result = await body(this);
      if (this.#pendingReads > 0) forgottenAwait();
      return (await this.#commit([...this.#conditions], [...this.#writes.values()], 1)) ? { result } : undefined;
    } catch (error) {
      if (error instanceof UndeterminedError) throw error;
      if (error instanceof UnavailableError || error instanceof AbortError) throw error;
      // Reads of different times may have caused the error, so it counts only if they still hold.
      if (await this.#commit([], [], this.#hasEnded ? 0 : 1)) throw error;
      return undefined;
    }
  }

  /** Returns false if a read is outdated. Up to `trustedReads` reads alone need no request: one read is atomic. */
  async #commit(conditions: TxnCheck[], writes: TxnWrite[], trustedReads: number): Promise<boolean> {
    this.#hasEnded = true;
    const reads = this.#reads.length;
    if (conditions.length + writes.length === 0 && reads <= (this.line.hasTurn ? 0 : trustedReads)) return true;
    const checks = [...this.#reads, ...conditions];
    const { status, failedCheck, place, hasTurn } = await commit(this.keyspace, checks, writes, this.limits, this.line);
    Object.assign(this.line, { place, hasTurn });
    if (status.code === Code.OK || failedCheck < reads) return status.code === Code.OK;
    const key = conditions[failedCheck - reads]?.key.toString() ?? '';
    throw new ConflictError(`the transaction's condition on the key "${key}" is false; nothing was written`);
  }
}

/** Returns the rows of a page as they are after the transaction's writes to its range. */
function overlay(stored: Row[], writes: TxnWrite[], reverse: boolean): Row[] {
  if (writes.length === 0) return stored;
  const rows = new Map(stored.map((row) => [nameOf(row.key), row]));
  for (const write of writes) {
    const value = apply(write, rows.get(nameOf(write.key))?.value);
    if (value) rows.set(nameOf(write.key), { key: write.key, value });
    else rows.delete(nameOf(write.key));
  }
  return [...rows.values()].sort((a, b) => Buffer.compare(a.key, b.key) * (reverse ? -1 : 1));
}

/** @internal */
export async function transaction<T>(
  keyspace: Keyspace,
  body: (tx: Transaction) => T | Promise<T>,
  limits: Limits,
): Promise<T> {
  const line: Line = { place: 0n, hasTurn: false };
  for (let attempts = 1; ; attempts++) {
    const outcome = await new Attempt(keyspace, limits, line).run(body);
    if (outcome) return outcome.result;
    const pause = line.hasTurn ? 0 : backoff(attempts, 0.5, 64);
    if (now() + 2 * pause >= limits.deadline) {
      const why = `other clients have changed the transaction's keys in each of ${attempts} attempts`;
      throw new FlotillaError('ABORTED', `${why}; nothing was written: read fewer keys, or raise the timeout`);
    }
    await keyspace.cluster.tasks.sleep(pause, limits);
  }
}
