// What the calls of one client have in common: the cluster, a namespace and the default timeout.
import type { BinaryWriter } from '@bufbuild/protobuf/wire';
import type { Cluster, Namespace, Request } from './cluster.js';
import { CALL_OPTIONS, type CallOptions, checkAtLeast, checkOptions } from './options.js';
import type { Context } from './generated/kvrpc.js';
import type { Decoder, Reply, Result } from './response.js';
import { Write } from './session.js';
import { type Limits, now } from './tasks.js';

/** A method whose request is about one key. */
export interface Rpc<M, R> {
  method: number;
  request: { encode(message: M, writer: BinaryWriter): BinaryWriter };
  response: Decoder<R>;
}

interface KeyRequest {
  context?: Context | undefined;
  namespaceId: number;
  key: Buffer;
}

export class Keyspace {
  constructor(
    readonly cluster: Cluster,
    readonly namespace: Namespace,
    readonly timeout: number,
  ) {}

  /** Starts the clock of a call. `names` are the options that it takes. */
  limits(options?: CallOptions, names = CALL_OPTIONS): Limits {
    checkOptions(options, names);
    return { deadline: now() + checkAtLeast('timeout', options?.timeout ?? this.timeout, 1), signal: options?.signal };
  }

  newWrite(numbers = 1): Write {
    return new Write(this.namespace.isEventual ? 0 : numbers);
  }

  /** Completes a message with the namespace and the context of each attempt, and sends it to the leader of its key. */
  send<M extends KeyRequest, R extends Reply>(
    { method, request, response }: Rpc<M, R>,
    fields: Omit<M, 'context' | 'namespaceId'>,
    limits: Limits,
    { write, key, isUrgent, accepts, place }: Partial<Request<R>> = {},
  ): Promise<Result<R>> {
    const { cluster, namespace } = this;
    const message = fields as M;
    message.namespaceId = namespace.id;
    const encode = (writer: BinaryWriter, context: Context) => {
      message.context = context;
      return request.encode(message, writer);
    };
    key ??= message.key;
    return cluster.send({ method, response, encode, namespace, key, write, isUrgent, accepts, place }, limits);
  }
}
