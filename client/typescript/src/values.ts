// The arguments and results of procedures, as MessagePack.
import { isUtf8 } from 'node:buffer';
import { decode, Encoder } from '@msgpack/msgpack';
import { check64 } from './bytes.js';
import { FlotillaError, messageOf } from './errors.js';

/**
 * A value of a procedure. In a result, a string that is not UTF-8 is a `Buffer`, and an integer beyond 2^53 a `bigint`.
 * Lua's nil is `null`. A table is a `Map` only if an object cannot hold its keys.
 */
export type Value =
  | null
  | undefined
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | readonly Value[]
  | ReadonlyMap<Value, Value>
  | { readonly [key: string]: Value };

const DEPTH_MAX = 32;

function checkDepth(depth: number): void {
  if (depth > DEPTH_MAX) throw new RangeError(`a value is nested more than ${DEPTH_MAX} levels deep`);
}

// ---- Encoding. The library writes only the leaves, because it knows no `Map`.

const encoder = new Encoder({ useBigInt64: true });

/** The first bytes of MessagePack's shortest and longest forms. */
const ARRAY = [0x90, 0xdd] as const;
const MAP = [0x80, 0xdf] as const;

function headerOf([short, long]: typeof ARRAY | typeof MAP, count: number): Uint8Array {
  return count < 16
    ? Uint8Array.of(short + count)
    : Uint8Array.of(long, count >>> 24, count >>> 16, count >>> 8, count);
}

/** The encoder would send a `number` beyond 32 bits as a float. */
function integerOf(x: bigint): number | bigint {
  return BigInt.asIntN(32, x) === x ? Number(x) : check64('an argument', x, x < 0n);
}

/** Appends the parts of a value. Throws at anything that is no `Value`. */
function write(value: unknown, parts: Uint8Array[], depth: number): void {
  checkDepth(depth);
  if (typeof value === 'bigint' || Number.isSafeInteger(value)) {
    parts.push(encoder.encode(integerOf(BigInt(value as number | bigint))));
  } else if (value == null || value instanceof Uint8Array || ['string', 'boolean', 'number'].includes(typeof value)) {
    parts.push(encoder.encode(value));
  } else if (Array.isArray(value)) {
    parts.push(headerOf(ARRAY, value.length));
    for (const item of value) write(item, parts, depth + 1);
  } else {
    const kind = Object.prototype.toString.call(value);
    if (kind !== '[object Object]' && kind !== '[object Map]') throw new TypeError(`a procedure cannot take ${kind}`);
    const entries = kind === '[object Map]' ? [...(value as Map<unknown, unknown>)] : Object.entries(value);
    parts.push(headerOf(MAP, entries.length));
    for (const entry of entries) for (const half of entry) write(half, parts, depth + 1);
  }
}

/** @internal */
export function encodeValues(values: readonly Value[]): Buffer {
  if (!Array.isArray(values)) throw new TypeError('the arguments of a procedure must be an array');
  const parts: Uint8Array[] = [];
  write(values, parts, 0);
  return Buffer.concat(parts);
}

// ---- Decoding. The library refuses most keys, and its strings would lose a byte order mark. So it gets all strings as
// bytes, and in place of each key of a map, that key's position in a list.

const keysAsBytes = {
  canBeCached: () => true,
  decode: (bytes: Uint8Array, at: number, length: number) => bytes.subarray(at, at + length) as unknown as string,
};

function tableOf(entries: (readonly [Value, Value])[]): Value {
  if (entries.every(([key]) => ['string', 'number', 'bigint'].includes(typeof key))) {
    const object = Object.fromEntries(entries) as Record<string, Value>;
    if (Object.keys(object).length === entries.length) return object;
  }
  return new Map(entries);
}

function read(value: unknown, keys: unknown[], depth: number): Value {
  checkDepth(depth);
  const inner = (item: unknown) => read(item, keys, depth + 1);
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value !== 'object' || value === null) return value as Value;
  if (value instanceof Uint8Array) return isUtf8(value) ? Buffer.from(value).toString() : Buffer.from(value);
  if (Array.isArray(value)) return value.map(inner);
  if (Object.getPrototypeOf(value) !== Object.prototype) throw new TypeError('it has an extension of MessagePack');
  return tableOf(Object.entries(value).map(([at, item]) => [inner(keys[Number(at)]), inner(item)]));
}

/** @internal */
export function decodeValues(bytes: Buffer): Value[] {
  if (bytes.length === 0) return [];
  try {
    const keys: unknown[] = [];
    const values = decode(bytes, {
      useBigInt64: true,
      rawStrings: true,
      keyDecoder: keysAsBytes,
      mapKeyConverter: (key) => keys.push(key) - 1,
      maxArrayLength: bytes.length,
      maxMapLength: bytes.length,
    });
    if (!Array.isArray(values)) throw new Error('it is no array');
    return read(values, keys, 0) as Value[];
  } catch (cause) {
    throw new FlotillaError('INTERNAL', `the procedure's result cannot be decoded: ${messageOf(cause)}`, { cause });
  }
}
