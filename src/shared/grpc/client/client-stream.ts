/**
 * The client's state for one request and its response (RFC 9113 §5).
 *
 *     waiting ──▶ admitted ──▶ started ──▶ closed: the response is complete
 *        │  within the server's   HEADERS    ▲
 *        │  concurrency limit     sent       │
 *        └───────────┴─────────────┴─────────┘ cancelled, refused, reset, or the connection is lost
 *
 * The server cannot have processed the request before its first message is completely sent, or if it refused the
 * stream. `mayHaveArrived` is false in both cases.
 */
import { Flag } from "../http2/frames.ts";
import { Outgoing } from "../http2/outgoing.ts";
import type { ResponseHead } from "./response-headers.ts";

/** The receive window of each stream, in bytes. */
export const STREAM_WINDOW: number = 1 << 20;

/** Describes why a stream ended without a complete response. */
export interface StreamFault {
  /**
   * - `lost`: the connection closed or no longer accepts the stream.
   * - `reset`: the server sent RST_STREAM.
   * - `malformed`: the response violated the protocol.
   */
  readonly type: "lost" | "reset" | "malformed";
  readonly text: string;
  /** The RST_STREAM error code for `reset`, otherwise 0. */
  readonly code: number;
  /** False only if the server has not processed the request and never will. */
  readonly mayHaveArrived: boolean;
}

/** Receives a response. Unless the stream is cancelled, the last method to be called is either `ended` or `failed`. */
export interface ResponseConsumer {
  /** Whether the bytes received so far end in the middle of a message. */
  readonly isInMessage?: boolean;
  /** Receives the response headers, which precede the messages. */
  head(head: ResponseHead): void;
  /** Receives the body bytes from `from` up to `to`. The consumer may retain them. */
  received(bytes: Uint8Array, from: number, to: number): void;
  /**
   * Reports that the response is complete. `last` is the trailers or a trailers-only response, or null if the stream
   * ended without trailers.
   */
  ended(last: ResponseHead | null): void;
  failed(fault: StreamFault): void;
}

/** The part of the connection that a stream depends on. */
export interface ClientStreamHost {
  /** Reports that the stream has data to send. */
  queued(stream: ClientStream): void;
  /** Increases the stream's receive window by `bytes`. */
  grant(stream: ClientStream, bytes: number): void;
  /** Closes the stream, and resets it if its headers were sent. */
  cancel(stream: ClientStream): void;
}

export class ClientStream extends Outgoing<ClientStream> {
  /** The header block of the request. */
  readonly block: Uint8Array;
  readonly consumer: ResponseConsumer;
  /** The remaining receive window, in bytes. */
  receiveWindow: number = STREAM_WINDOW;
  /** True once the last frame of the request has been sent. */
  localEnded = false;
  /** True once the response headers have arrived. */
  hasHead = false;
  isAdmitted = false;
  /** True if the stream was refused during shutdown, so the server will not process it. */
  isRefused = false;
  readonly #host: ClientStreamHost;
  #isPaused = false;

  /** @param request the only request message, or null for a streaming request, which the client never half-closes */
  constructor(host: ClientStreamHost, block: Uint8Array, request: Uint8Array | null, consumer: ResponseConsumer) {
    super(0, 0);
    this.#host = host;
    this.block = block;
    this.consumer = consumer;
    if (request === null) return;
    this.lastFrameFlags = Flag.endStream;
    this.enqueue(request);
  }

  get mayHaveArrived(): boolean {
    return this.sentMessages > 0 && !this.isRefused;
  }

  /** Queues a message, or drops it if the stream is closed. */
  send(message: Uint8Array): void {
    if (this.isClosed) return;
    this.enqueue(message);
    this.#host.queued(this);
  }

  cancel(): void {
    if (!this.isClosed) this.#host.cancel(this);
  }

  /** Stops granting receive window. The server can still use the window that it already has. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.replenish();
  }

  /** Refills the receive window once half of it is used, unless the stream is paused. */
  replenish(): void {
    if (this.#isPaused || this.isClosed || this.receiveWindow > STREAM_WINDOW / 2) return;
    this.#host.grant(this, STREAM_WINDOW - this.receiveWindow);
  }

  /**
   * Grows the receive window to at least `bytes`, so that a large message needs only one WINDOW_UPDATE. Does nothing
   * while the stream is paused.
   */
  expect(bytes: number): void {
    const missing = bytes - this.receiveWindow;
    if (missing > 0 && !this.#isPaused && !this.isClosed) this.#host.grant(this, missing);
  }
}
