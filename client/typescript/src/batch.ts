// Batches. A batch is sent as one part for each region, and a part is divided again if its region splits. Each write
// keeps its sequence number through that: the number of its part plus its `offset`.
import { type Bytes, check64, contains, toBuffer } from './bytes.js';
import { Misfit } from './cluster.js';
import { errorOf, FlotillaError, isKnownCode, undetermined, UndeterminedError } from './errors.js';
import { BatchRequest, BatchResponse, type Command, type CommandResult, Context } from './generated/kvrpc.js';
import { Code, Method } from './generated/wirepb.js';
import type { Keyspace } from './keyspace.js';
import { checkOptions } from './options.js';
import type { Region } from './regions.js';
import type { Write } from './session.js';
import type { Limits } from './tasks.js';

const WRITES_MAX = 65_535;
const WRITE_FIELDS = ['op', 'key', 'value', 'expected'];

/** One write of a batch. It works like the method of the same name. */
export type BatchWrite =
  | { op: 'put'; key: Bytes; value: Bytes }
  | { op: 'delete'; key: Bytes }
  | { op: 'casPut'; key: Bytes; expected: bigint; value: Bytes }
  | { op: 'casDelete'; key: Bytes; expected: bigint };

interface Item {
  index: number;
  /** Its place in the part that has got the numbers. A region records consecutive numbers as one run. */
  offset: number;
  key: Buffer;
  command(context: Context | undefined): Command;
}

function itemOf(write: BatchWrite, index: number, namespaceId: number): Item {
  checkOptions(write, WRITE_FIELDS);
  const key = toBuffer(write.key);
  const value = toBuffer(write.op === 'put' || write.op === 'casPut' ? write.value : '');
  const expectedVersion = write.op === 'casPut' || write.op === 'casDelete' ? check64('expected', write.expected) : 0n;
  const fields = { namespaceId, key, value, expectedVersion, wantCurrent: false, conditional: true };
  const names = { put: 'rawPut', delete: 'rawDelete', casPut: 'cas', casDelete: 'casDelete' };
  if (!Object.hasOwn(names, write.op)) throw new TypeError(`a batch has no operation "${write.op}"`);
  const name = names[write.op];
  return { index, offset: 0, key, command: (context) => ({ [name]: { context, ...fields } }) };
}

function resultOf(result: CommandResult | undefined): bigint | FlotillaError {
  if (!result?.status) return undetermined(new FlotillaError('INTERNAL', 'the response has no result for it'));
  const { code } = result.status;
  if (code === Code.OK) return result.version;
  return code === Code.SESSION_EXPIRED || code === Code.INTERNAL || !isKnownCode(code)
    ? undetermined(errorOf(result.status))
    : errorOf(result.status);
}

class Batch {
  readonly results: (bigint | FlotillaError)[] = [];
  isPartlyDone = false;
  /** Why a part has failed as a whole. */
  failure: FlotillaError | undefined;

  constructor(
    private readonly keyspace: Keyspace,
    private readonly limits: Limits,
  ) {}

  /** Sends items as one part for each region. `whole`: the part that they have belonged to. */
  async divide(items: Item[], whole?: Write): Promise<void> {
    const { cluster, namespace } = this.keyspace;
    try {
      for (const { key } of items) if (!namespace.regions.find(key)) await cluster.locate(namespace, key, this.limits);
    } catch (error) {
      this.#fail(items, whole?.isInDoubt && error instanceof FlotillaError ? undetermined(error) : error);
      return;
    }
    const parts = new Map<Region | undefined, Item[]>();
    for (const item of items) {
      const region = namespace.regions.find(item.key);
      if (parts.get(region)?.push(item) === undefined) parts.set(region, [item]);
    }
    await Promise.all([...parts.values()].map((part) => this.#send(part, whole)));
  }

  async #send(items: Item[], whole: Write | undefined): Promise<void> {
    const { cluster, namespace } = this.keyspace;
    if (!whole?.isInDoubt) items.forEach((item, at) => (item.offset = at));
    const write = this.keyspace.newWrite((items.at(-1)?.offset ?? 0) + 1);
    if (whole?.isInDoubt) Object.assign(write, { clientId: whole.clientId, seq: whole.seq, isInDoubt: true });
    try {
      const { results } = await cluster.send(
        {
          method: Method.BATCH,
          response: BatchResponse,
          namespace,
          key: items[0]?.key,
          write,
          fits: (region) => items.every(({ key }) => contains(region, key)),
          encode: (writer, { clientId, seq, ...route }) => {
            const numbered = Context.create({ clientId });
            const commands = items.map((item) =>
              item.command(seq ? { ...numbered, seq: seq + BigInt(item.offset) } : undefined),
            );
            const context = Context.create({ ...route, answered: 0n, continuesBatch: this.isPartlyDone });
            return BatchRequest.encode({ context, commands }, writer);
          },
        },
        this.limits,
      );
      this.isPartlyDone = true;
      const isComplete = results.length === items.length;
      items.forEach(({ index }, at) => (this.results[index] = resultOf(isComplete ? results[at] : undefined)));
    } catch (error) {
      if (error instanceof Misfit) await this.divide(items, write).finally(() => cluster.session.release(write));
      else this.#fail(items, error);
    }
  }

  #fail(items: Item[], error: unknown): void {
    if (!(error instanceof FlotillaError)) throw error;
    this.failure ??= error;
    for (const { index } of items) this.results[index] = error;
  }
}

/** @internal */
export async function batch(keyspace: Keyspace, writes: Iterable<BatchWrite>, limits: Limits): Promise<bigint[]> {
  const items = Array.from(writes, (write, index) => itemOf(write, index, keyspace.namespace.id));
  if (items.length > WRITES_MAX)
    throw new FlotillaError('TOO_LARGE', `the batch has ${items.length} writes, the limit is ${WRITES_MAX}`);
  const run = new Batch(keyspace, limits);
  await run.divide(items);
  const { results, failure, isPartlyDone } = run;
  const errors = results.filter((result) => result instanceof FlotillaError);
  const error: FlotillaError | undefined =
    failure && isPartlyDone
      ? new UndeterminedError('UNDETERMINED', `only a part of the batch was applied: ${failure.message}`, {
          cause: failure,
        })
      : (errors.find((e) => e instanceof UndeterminedError) ?? errors[0]);
  if (error) throw Object.defineProperty(error, 'results', { value: results, configurable: true });
  return results as bigint[];
}
