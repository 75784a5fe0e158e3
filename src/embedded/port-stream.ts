/**
 * The application's end of a stream. Requests are sent without flow control, and responses are decoded one at a time.
 * The stream reports the consumed bytes to the member, which sends at most one window ahead.
 */
import type { CallFailure, OutboundStream, StreamEvents } from "../client/connection/channel.ts";
import { type FromApplication, REPLY_COST, WINDOW_BYTES } from "../server/member/thread/protocol.ts";
import type { Method } from "../shared/wire/methods.ts";

/** Receives the responses of a call in flight from the channel. */
export interface Receiver {
  reply(bytes: Uint8Array): void;
  /** Delivers the only response and ends the call. */
  finalReply(bytes: Uint8Array): void;
  ended(failure: CallFailure | null): void;
  /** Ends the call immediately, because the channel has failed or closed. */
  lost(failure: CallFailure): void;
}

type WithoutId<Message> = Message extends { readonly id: number } ? Omit<Message, "id"> : never;

export interface PortStreamContext {
  send(message: Exclude<WithoutId<FromApplication>, { is: "open" }>, bytes?: Uint8Array): void;
  onClosed(): void;
  decodeFailure(error: unknown): CallFailure;
}

export class PortStream<Request, Response> implements OutboundStream<Request>, Receiver {
  readonly #method: Method<Request, Response>;
  readonly #events: StreamEvents<Response>;
  readonly #context: PortStreamContext;
  #isClosed = false;
  #isPaused = false;
  /** Responses that arrived while the stream was paused. */
  #waiting: Uint8Array[] = [];
  /** The end of the stream, if it arrived during a pause. It is delivered after the buffered responses. */
  #pendingEnd: { readonly failure: CallFailure | null } | null = null;
  /** Consumed bytes that have not been reported to the member yet. */
  #consumedBytes = 0;

  constructor(method: Method<Request, Response>, events: StreamEvents<Response>, context: PortStreamContext) {
    this.#method = method;
    this.#events = events;
    this.#context = context;
  }

  send(request: Request): void {
    if (!this.#isClosed) this.#context.send({ is: "request" }, this.#method.encode(request));
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    while (!this.#isPaused && !this.#isClosed) {
      const bytes = this.#waiting.shift();
      if (bytes === undefined) break;
      this.#deliver(bytes);
    }
    if (!this.#isPaused && this.#pendingEnd !== null) this.#end(this.#pendingEnd.failure);
  }

  cancel(): void {
    if (this.#isClosed) return;
    this.#context.send({ is: "cancel" });
    this.#close();
  }

  reply(bytes: Uint8Array): void {
    if (this.#isPaused) this.#waiting.push(bytes);
    else this.#deliver(bytes);
  }

  finalReply(bytes: Uint8Array): void {
    this.reply(bytes);
    this.ended(null);
  }

  ended(failure: CallFailure | null): void {
    if (this.#isPaused) this.#pendingEnd = { failure };
    else this.#end(failure);
  }

  lost(failure: CallFailure): void {
    this.#end(failure);
  }

  #deliver(bytes: Uint8Array): void {
    let response: Response;
    try {
      response = this.#method.decode(bytes);
    } catch (error) {
      this.#context.send({ is: "cancel" });
      return this.#end(this.#context.decodeFailure(error));
    }
    this.#consumedBytes += bytes.length + REPLY_COST;
    if (this.#consumedBytes >= WINDOW_BYTES / 2) {
      this.#context.send({ is: "taken", bytes: this.#consumedBytes });
      this.#consumedBytes = 0;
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
    this.#waiting = [];
    this.#context.onClosed();
  }
}
