import type { CallEvents, CallFault, ClientCall } from "../../../shared/grpc/client/client-call.ts";
import type { Method } from "../../../shared/wire/methods.ts";
import type { CallFailure, OutboundStream, StreamEvents } from "../channel.ts";
import { malformedResponse, unavailable } from "../no-response.ts";
import { failureOf, failureOfFault } from "./failures.ts";

/** A stream on a gRPC channel. Encodes requests, decodes responses, and buffers responses while it is paused. */
export class GrpcStream<Request, Response> implements OutboundStream<Request>, CallEvents {
  readonly #endpoint: string;
  readonly #method: Method<Request, Response>;
  readonly #events: StreamEvents<Response>;
  readonly #onClosed: () => void;
  #call: ClientCall | null = null;
  #isClosed = false;
  #isPaused = false;
  /** Responses received while the stream is paused. The flow-control window limits their total size. */
  #buffered: Uint8Array[] = [];
  /**
   * The member's final status, if it arrived while the stream was paused. It is delivered after the buffered responses.
   */
  #pendingEnd: { readonly failure: CallFailure | null } | null = null;

  /** @param onClosed called once, when the stream ends or is cancelled */
  constructor(
    endpoint: string,
    method: Method<Request, Response>,
    events: StreamEvents<Response>,
    onClosed: () => void,
  ) {
    this.#endpoint = endpoint;
    this.#method = method;
    this.#events = events;
    this.#onClosed = onClosed;
  }

  /** Attaches the underlying call. Call it once, immediately after construction. */
  attach(call: ClientCall): void {
    this.#call = call;
  }

  send(request: Request): void {
    if (!this.#isClosed) this.#call?.send(this.#method.encode(request));
  }

  pause(): void {
    this.#isPaused = true;
    this.#call?.pause();
  }

  resume(): void {
    this.#isPaused = false;
    while (!this.#isPaused && !this.#isClosed) {
      const bytes = this.#buffered.shift();
      if (bytes === undefined) break;
      this.#deliver(bytes);
    }
    if (this.#isPaused) return;
    this.#call?.resume();
    if (this.#pendingEnd !== null) this.#end(this.#pendingEnd.failure);
  }

  cancel(): void {
    if (this.#isClosed) return;
    this.#close();
    this.#call?.cancel();
  }

  /** Cancels the call and ends the stream with `failure`, after a client-side error. */
  abandon(failure: CallFailure): void {
    this.#call?.cancel();
    this.#end(failure);
  }

  /** Ends the stream with UNAVAILABLE because the channel was lost or closed. */
  lose(reason: Error): void {
    const mayHaveArrived = this.#call?.cancel() ?? false;
    this.#end(unavailable(this.#endpoint, reason.message, mayHaveArrived, reason));
  }

  /** Receives a response from the underlying call. This method, `ended` and `failed` implement `CallEvents`. */
  message(bytes: Uint8Array): void {
    if (this.#isPaused) this.#buffered.push(bytes);
    else this.#deliver(bytes);
  }

  ended(status: number, text: string): void {
    const failure = status === 0 ? null : failureOf(status, text, this.#endpoint);
    if (this.#isPaused) this.#pendingEnd = { failure };
    else this.#end(failure);
  }

  failed(fault: CallFault): void {
    this.#end(failureOfFault(fault, this.#endpoint));
  }

  #deliver(bytes: Uint8Array): void {
    let response: Response;
    try {
      response = this.#method.decode(bytes);
    } catch (error) {
      return this.abandon(malformedResponse(this.#endpoint, this.#method.path, error));
    }
    this.#events.reply(response);
  }

  #end(failure: CallFailure | null): void {
    if (this.#isClosed) return;
    this.#close();
    this.#events.ended(failure);
  }

  #close(): void {
    this.#isClosed = true;
    this.#buffered = [];
    this.#onClosed();
  }
}
