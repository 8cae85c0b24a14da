// Keys, values and ranges.

/** A key or a value. A string is encoded as UTF-8. */
export type Bytes = string | Uint8Array;

/** A range of keys: those with `prefix`, or those from `start` up to but not including `end`. The default is all keys. */
export interface Range {
  prefix?: Bytes | undefined;
  start?: Bytes | undefined;
  end?: Bytes | undefined;
}

/** @internal The keys from `start` up to but not including `end`. Without `end`, the span has no upper bound. */
export interface Span {
  readonly start: Buffer;
  readonly end: Buffer | undefined;
}

/** @internal */
export const EMPTY: Buffer = Buffer.alloc(0);

const KEY_BYTES_MAX = 4096;

/** @internal Returns a copy, so that a retry sends the same bytes even if the caller reuses its buffer. */
export function toBuffer(bytes: Bytes): Buffer {
  if (typeof bytes === 'string') return Buffer.from(bytes);
  if (bytes instanceof Uint8Array) return Buffer.from(bytes);
  throw new TypeError(`a key or value must be a string or a Uint8Array, not ${typeof bytes}`);
}

/** @internal Throws unless `value` fits into 64 bits. */
export function check64(name: string, value: bigint, isSigned = false): bigint {
  if (typeof value !== 'bigint') throw new TypeError(`${name} must be a bigint, not ${typeof value}`);
  if ((isSigned ? BigInt.asIntN(64, value) : BigInt.asUintN(64, value)) !== value)
    throw new RangeError(`${name} is ${value}, which is no ${isSigned ? 'signed' : 'unsigned'} 64-bit integer`);
  return value;
}

/** @internal Returns the lowest key above all keys with the prefix, if there is one. */
function afterPrefix(prefix: Buffer): Buffer | undefined {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === 0xff) length--;
  if (length === 0) return undefined;
  const end = Buffer.from(prefix.subarray(0, length));
  end.writeUInt8(end.readUInt8(length - 1) + 1, length - 1);
  return end;
}

/** @internal Returns the next possible key, if there is one. */
export function keyAfter(key: Buffer): Buffer | undefined {
  return key.length < KEY_BYTES_MAX ? Buffer.concat([key, Buffer.of(0)]) : afterPrefix(key);
}

/** @internal Returns the last possible key of a span that is not empty. */
export function lastKey({ end }: Span): Buffer {
  if (end?.at(-1) === 0) return end.subarray(0, -1);
  const key = Buffer.alloc(KEY_BYTES_MAX, 0xff);
  const length = end?.copy(key) ?? 0;
  if (length > 0) key.writeUInt8(key.readUInt8(length - 1) - 1, length - 1);
  return key;
}

/** @internal */
export function spanOf(range: Range): Span {
  const { prefix, start, end } = range;
  const missing = ['prefix', 'key'].find((name) => name in range);
  if (missing && prefix === undefined && start === undefined && end === undefined)
    throw new TypeError(
      `${missing} is undefined, which would mean all keys: for that, leave it out or give prefix: ''`,
    );
  if (prefix === undefined) return { start: toBuffer(start ?? ''), end: end === undefined ? end : toBuffer(end) };
  if (start !== undefined || end !== undefined) throw new TypeError('a range has either a prefix, or start and end');
  const first = toBuffer(prefix);
  return { start: first, end: afterPrefix(first) };
}

/** @internal */
export function isBefore(key: Buffer, end: Buffer | undefined): boolean {
  return end === undefined || Buffer.compare(key, end) < 0;
}

/** @internal */
export function contains(span: Span, key: Buffer): boolean {
  return Buffer.compare(span.start, key) <= 0 && isBefore(key, span.end);
}

/** @internal Returns the index of the last item that starts at or before the key, or -1. Items are sorted by `start`. */
export function search(items: readonly { start: Buffer }[], key: Buffer): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >>> 1;
    const start = items[middle]?.start ?? EMPTY;
    if (start.length === 0 || Buffer.compare(start, key) <= 0) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

/** @internal Returns the fields that give the end of a span in a request. */
export function endFields(end: Buffer | undefined): { endKey: Buffer } | { unbounded: true } {
  return end === undefined ? { unbounded: true } : { endKey: end };
}
