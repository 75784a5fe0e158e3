/**
 * A minimal etcd v3 client for one member, with one connection and no retries or failover. Tests need to know which
 * member responded, and that no request was sent twice.
 */
import {
  create,
  type DescMessage,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { Client, type ClientDuplexStream, credentials, Metadata, type ServiceError } from "@grpc/grpc-js";
import {
  KV,
  type PutResponse,
  type RangeRequestSchema,
  type RangeResponse,
} from "../../src/shared/wire/gen/etcdserverpb/kv_pb.ts";
import { Maintenance, type StatusResponse } from "../../src/shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import {
  Watch,
  type WatchRequest,
  WatchRequestSchema,
  type WatchResponse,
  WatchResponseSchema,
} from "../../src/shared/wire/gen/etcdserverpb/watch_pb.ts";

const DEFAULT_TIMEOUT_MS = 10_000;

const OPTIONS = {
  // Reconnects soon after a killed member restarts. The default backoff is up to two minutes.
  "grpc.initial_reconnect_backoff_ms": 50,
  "grpc.min_reconnect_backoff_ms": 50,
  "grpc.max_reconnect_backoff_ms": 250,
  "grpc.use_local_subchannel_pool": 1,
  // Disables retries, because grpc-js may otherwise resend a call transparently.
  "grpc.enable_retries": 0,
  "grpc.max_receive_message_length": 256 * 1024 * 1024,
};

export interface CallOptions {
  /** The call fails with DEADLINE_EXCEEDED after this many milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
}

export type WatchStream = ClientDuplexStream<WatchRequest, WatchResponse>;

const utf8 = new TextEncoder();

/** Encodes text as UTF-8. */
export function bytesOf(text: string): Uint8Array {
  return utf8.encode(text);
}

/** Decodes UTF-8 bytes. */
export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("utf8");
}

/** Returns the `range_end` that selects all keys that begin with `prefix`. */
export function prefixEnd(prefix: string): Uint8Array {
  const end = bytesOf(prefix);
  for (let at = end.length - 1; at >= 0; at--) {
    const byte = end[at] as number;
    if (byte < 0xff) {
      end[at] = byte + 1;
      return end.subarray(0, at + 1);
    }
  }
  return Uint8Array.of(0);
}

export class MemberClient {
  readonly endpoint: string;
  #client: Client | null = null;

  /** `endpoint` is `host:port`. The client connects on the first call. */
  constructor(endpoint: string) {
    this.endpoint = endpoint;
  }

  /** Makes a unary call. Rejects with grpc-js's `ServiceError` (`code`, `details`). */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    init: MessageInitShape<I>,
    { timeoutMs = DEFAULT_TIMEOUT_MS }: CallOptions = {},
  ): Promise<MessageShape<O>> {
    const request = create(method.input, init);
    return new Promise((resolve, reject) => {
      this.#connection.makeUnaryRequest<MessageShape<I>, MessageShape<O>>(
        `/${method.parent.typeName}/${method.name}`,
        (message) => Buffer.from(toBinary(method.input, message)),
        (bytes) => fromBinary(method.output, bytes),
        request,
        new Metadata(),
        { deadline: Date.now() + timeoutMs },
        (error: ServiceError | null, response?: MessageShape<O>) => {
          if (error !== null) reject(error);
          else resolve(response as MessageShape<O>);
        },
      );
    });
  }

  put(key: string, value: string, options?: CallOptions): Promise<PutResponse> {
    return this.call(KV.method.put, { key: bytesOf(key), value: bytesOf(value) }, options);
  }

  /** Reads one key. The read is linearizable unless `fields` sets `serializable`. */
  get(
    key: string,
    fields: MessageInitShape<typeof RangeRequestSchema> = {},
    options?: CallOptions,
  ): Promise<RangeResponse> {
    return this.call(KV.method.range, { ...fields, key: bytesOf(key) }, options);
  }

  /** Reads all keys that begin with `prefix`. */
  list(
    prefix: string,
    fields: MessageInitShape<typeof RangeRequestSchema> = {},
    options?: CallOptions,
  ): Promise<RangeResponse> {
    return this.call(KV.method.range, { ...fields, key: bytesOf(prefix), rangeEnd: prefixEnd(prefix) }, options);
  }

  status(options?: CallOptions): Promise<StatusResponse> {
    return this.call(Maintenance.method.status, {}, options);
  }

  /** Opens a watch stream. The caller must listen for `data`, `error` and `end`, and cancel the stream. */
  watch(): WatchStream {
    return this.#connection.makeBidiStreamRequest<WatchRequest, WatchResponse>(
      `/${Watch.typeName}/${Watch.method.watch.name}`,
      (message) => Buffer.from(toBinary(WatchRequestSchema, message)),
      (bytes) => fromBinary(WatchResponseSchema, bytes),
    );
  }

  /** Closes the connection. The next call opens a new one. */
  close(): void {
    this.#client?.close();
    this.#client = null;
  }

  get #connection(): Client {
    this.#client ??= new Client(this.endpoint, credentials.createInsecure(), OPTIONS);
    return this.#client;
  }
}
