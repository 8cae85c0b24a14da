// Calls of procedures: exactly-once writes whose key, the *home*, is found on the way (proto/txnpb.proto).
//
// A call without a home has no effect: the node answers it with the home. A wait in tx:wait() is a series of
// requests, each with a new sequence number.
import { inspect } from 'node:util';
import type { BinaryReader } from '@bufbuild/protobuf/wire';
import { type Bytes, EMPTY, toBuffer } from './bytes.js';
import { errorOf, type FlotillaError, RefusedError, UndeterminedError } from './errors.js';
import { CallRequest, CallResponse } from './generated/txnpb.js';
import { Code, Method } from './generated/wirepb.js';
import type { Keyspace } from './keyspace.js';
import { CALL_OPTIONS, type CallOptions } from './options.js';
import { now } from './tasks.js';
import { decodeValues, encodeValues, type Value } from './values.js';

const WAIT_SLICE_MS = 3000;
const RESPONSE_MARGIN_MS = 500;

export interface ProcedureOptions extends CallOptions {
  /** The first key that the procedure uses. Giving it saves a round trip. */
  home?: Bytes | undefined;
}

function resultOf({ result }: CallResponse): Value {
  try {
    const values = decodeValues(result);
    return values.length > 1 ? values : values.length === 1 ? values[0] : true;
  } catch (cause) {
    throw new UndeterminedError('RESULT_LOST', `the call was applied, but ${(cause as FlotillaError).message}`, {
      cause,
    });
  }
}

/** @internal */
export async function call(
  keyspace: Keyspace,
  name: string,
  args: readonly Value[],
  options: ProcedureOptions,
): Promise<Value> {
  const { cluster, namespace } = keyspace;
  const limits = keyspace.limits(options, ['home', ...CALL_OPTIONS]);
  // A wait ends before the deadline, so that the caller learns that the call had no effect.
  const waitUntil = limits.deadline - Math.min(RESPONSE_MARGIN_MS, (limits.deadline - now()) / 4);
  const fields = { namespaceId: namespace.id, procedure: toBuffer(name), arguments: encodeValues(args) };
  let home = toBuffer(options.home ?? EMPTY);
  let place = 0n;
  const decode = (reader: BinaryReader) => {
    const response = CallResponse.decode(reader);
    place = response.place || place;
    return response;
  };
  for (;;) {
    const write = keyspace.newWrite();
    write.pool = 'calls';
    const hasHome = home.length > 0;
    const response = await cluster.send(
      {
        method: Method.CALL,
        response: { decode },
        namespace,
        key: hasHome ? home : undefined,
        write,
        isUrgent: true,
        accepts: [Code.CALL_REFUSED, Code.CALL_WAITS, Code.CALL_ELSEWHERE],
        encode(writer, context) {
          // A call in doubt does not wait, so that its doubt ends soon.
          const isRepeat = write.isInDoubt;
          const waitMs = isRepeat ? 0 : Math.ceil(Math.min(Math.max(waitUntil - now(), 0), WAIT_SLICE_MS));
          const attempt = { context, key: home, homeIsFinal: hasHome, isRepeat, waitMs, place };
          return CallRequest.encode(CallRequest.create({ ...fields, ...attempt }), writer);
        },
      },
      limits,
    );
    const { status } = response;
    if (status.code === Code.OK) return resultOf(response);
    if (status.code === Code.CALL_REFUSED) {
      const [reason] = decodeValues(response.result);
      throw new RefusedError(`${name} has refused: ${inspect(reason)}`, reason);
    }
    const pause = Math.min(status.backoffMs ?? 0, WAIT_SLICE_MS, waitUntil - now());
    if (status.code === Code.CALL_ELSEWHERE && !hasHome && response.home.length > 0) home = response.home;
    else if (status.code !== Code.CALL_WAITS) throw errorOf(status);
    else if (now() >= waitUntil) throw errorOf(response.isInLine ? { ...status, code: Code.SERVER_IS_BUSY } : status);
    else if (pause > 0) await cluster.tasks.sleep(pause, limits);
  }
}
