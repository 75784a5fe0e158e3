import type { Clock } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import type { CallEvents, ClientCall } from "../../../shared/grpc/client/client-call.ts";
import type { GrpcClient } from "../../../shared/grpc/client/grpc-client.ts";
import type { Method } from "../../../shared/wire/methods.ts";
import { CallFailure, type Channel, type ChannelCall, type OutboundStream, type StreamEvents } from "../channel.ts";
import { callCancelled, malformedResponse, unavailable, unsendable } from "../no-response.ts";
import { fromQuorate } from "../no-space.ts";
import { requestOverClientLimit } from "../request-size.ts";
import { failureOf, failureOfFault } from "./failures.ts";
import { GrpcStream } from "./grpc-stream.ts";

type Metadata = Readonly<Record<string, string>>;

export interface GrpcChannelOptions {
  /** The endpoint for display in error messages. */
  readonly endpoint: string;
  /** The gRPC client. It must complete the HTTP/2 handshake before the channel is used. */
  readonly client: GrpcClient;
  readonly maxRequestBytes: number;
  readonly clock: Clock;
}

/**
 * A channel over an established gRPC connection. It never reconnects: once the connection is lost, calls fail without
 * being sent.
 *
 * A GOAWAY from the member also counts as a loss. Unary calls that the member has accepted still get their responses,
 * even after `close`. Streams might never finish, so `close` ends them.
 */
export class GrpcChannel implements Channel {
  readonly endpoint: string;
  readonly #client: GrpcClient;
  readonly #maxRequestBytes: number;
  readonly #clock: Clock;
  /** The open streams. */
  readonly #streams = new Set<{ lose(reason: Error): void }>();
  #onLost: ((reason: Error) => void) | null = null;

  constructor({ endpoint, client, maxRequestBytes, clock }: GrpcChannelOptions) {
    this.endpoint = endpoint;
    this.#client = client;
    this.#maxRequestBytes = maxRequestBytes;
    this.#clock = clock;
  }

  get sinceTransferMs(): number {
    return this.#client.sinceTransferMs;
  }

  call<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    { timeoutMs, maxTimeoutMs, signal, metadata = NO_METADATA }: ChannelCall,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { endpoint } = this;
      const { reason } = this.#client;
      if (reason !== null) return reject(unavailable(endpoint, reason.message, false, reason));
      if (signal?.aborted === true) return reject(callCancelled(endpoint, false));
      const bytes = this.#encode(method, request);
      if (bytes instanceof CallFailure) return reject(bytes);
      let call: ClientCall;
      const removeAbortListener = (): void => signal?.removeEventListener("abort", abort);
      const abort = (): void => {
        removeAbortListener();
        reject(callCancelled(endpoint, call.cancel()));
      };
      let responseBytes: Uint8Array | null = null;
      const events: CallEvents = {
        message: (message) => {
          responseBytes = message;
        },
        ended: (status, text, notApplied) => {
          removeAbortListener();
          if (status !== GrpcStatus.ok) {
            const failure = failureOf(status, text, endpoint);
            return reject(notApplied === true ? fromQuorate(failure) : failure);
          }
          try {
            resolve(method.decode(responseBytes ?? new Uint8Array(0)));
          } catch (error) {
            reject(malformedResponse(endpoint, method.path, error));
          }
        },
        failed: (fault) => {
          removeAbortListener();
          reject(failureOfFault(fault, endpoint));
        },
      };
      try {
        call = this.#client.call(method.path, bytes, timeoutMs, metadata, events, maxTimeoutMs);
      } catch (error) {
        return reject(unsendable(error));
      }
      signal?.addEventListener("abort", abort);
    });
  }

  open<Request, Response>(
    method: Method<Request, Response>,
    events: StreamEvents<Response>,
    metadata: Metadata = NO_METADATA,
  ): OutboundStream<Request> {
    return this.#open(method, null, events, metadata);
  }

  openWith<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    events: StreamEvents<Response>,
    metadata: Metadata,
  ): OutboundStream<Request> {
    return this.#open(method, method.encode(request), events, metadata);
  }

  #open<Request, Response>(
    method: Method<Request, Response>,
    request: Uint8Array | null,
    events: StreamEvents<Response>,
    metadata: Metadata,
  ): OutboundStream<Request> {
    const stream = new GrpcStream(this.endpoint, method, events, () => this.#streams.delete(stream));
    const { reason } = this.#client;
    if (reason !== null) {
      this.#clock.afterEvent(() => stream.lose(reason));
      return stream;
    }
    try {
      stream.attach(this.#client.stream(method.path, metadata, stream, request));
      this.#streams.add(stream);
    } catch (error) {
      this.#clock.afterEvent(() => stream.abandon(unsendable(error)));
    }
    return stream;
  }

  onLost(handle: (reason: Error) => void): void {
    this.#onLost = handle;
    const { reason } = this.#client;
    if (reason !== null) this.#clock.afterEvent(() => this.lose(reason));
  }

  /** Reports the connection as lost. Called when the gRPC client shuts down and stops accepting calls. */
  lose(reason: Error): void {
    const handle = this.#onLost;
    this.#onLost = null;
    handle?.(reason);
  }

  close(): void {
    this.#onLost = null;
    const { reason } = this.#client;
    if (reason === null) return this.#client.close(new Error("closed"));
    for (const stream of this.#streams) stream.lose(reason);
  }

  /** Returns the encoded request, or a `CallFailure` if it cannot be encoded or is too large. */
  #encode<Request>(method: Method<Request, unknown>, request: Request): Uint8Array | CallFailure {
    let bytes: Uint8Array;
    try {
      bytes = method.encode(request);
    } catch (error) {
      return unsendable(error);
    }
    if (bytes.length <= this.#maxRequestBytes) return bytes;
    return requestOverClientLimit(bytes.length, this.#maxRequestBytes);
  }
}

const NO_METADATA: Metadata = {};
