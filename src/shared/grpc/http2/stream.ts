/**
 * The server's state for one HTTP/2 stream, which carries a request and its response (RFC 9113 §5).
 *
 *     open ──▶ half-closed (remote): `remoteEnded` ──▶ closed: the response's last frame was sent
 *       └───────────────── a reset, from either side ─────────▲
 *
 * The connection and the sender update the public fields directly for every frame. The stream's consumer uses the
 * methods.
 */
import type { Flow } from "../fair-queue.ts";
import type { OutgoingMessage } from "../split-message.ts";
import { DEFAULT_WINDOW, type ErrorCode } from "./frames.ts";
import { Outgoing } from "./outgoing.ts";

/** Handles the events of a stream. */
export interface StreamConsumer {
  /** Called once, before any other method. */
  opened(): void;
  /** Delivers request body bytes, from offset `from` up to `to`. The consumer may retain them. */
  received(bytes: Uint8Array, from: number, to: number): void;
  /** Called when the request is complete. */
  ended(): void;
  /** Called when a stream that was full can accept messages again. */
  drained(): void;
  /** Called once, as the last event, when the response is complete, the stream is reset or the connection is lost. */
  closed(): void;
}

/** The operations that a stream needs from its connection. */
export interface StreamHost {
  /** The connection's entry in the fair queue, where work for its streams waits to be scheduled. */
  readonly flow: Flow;
  /** Schedules the stream for sending, and adds `bytes`, which may be negative, to the connection's queued bytes. */
  queued(stream: Stream, bytes: number): void;
  /** Returns true if `bytes` more response bytes may be queued for the client. */
  hasCapacity(bytes: number): boolean;
  /** Adds `bytes`, which may be negative, to the buffered request bytes. Returns false if a limit is exceeded. */
  addBufferedBytes(bytes: number): boolean;
  reset(stream: Stream, code: ErrorCode): void;
  /** Increases the stream's receive window by `bytes` and sends a WINDOW_UPDATE. */
  grant(stream: Stream, bytes: number): void;
}

/** The encoded header blocks that end a response. */
export interface Trailers {
  /** The header block sent after the messages. If null, an empty DATA frame ends the stream. */
  readonly block: Uint8Array | null;
  /**
   * The single header block of a response without messages (gRPC's Trailers-Only). If null, headers and trailers are
   * always sent separately.
   */
  readonly trailersOnly: Uint8Array | null;
}

export class Stream extends Outgoing<Stream> {
  consumer: StreamConsumer | null = null;
  /** The stream's receive window, in bytes. */
  receiveWindow: number = DEFAULT_WINDOW;
  /** Body bytes that "content-length" declared and that have not arrived yet, or -1 if the header is absent. */
  remainingBodyBytes: number;
  /** Request bytes that are buffered for this stream and count against the connection's limit. */
  bufferedBytes = 0;
  /**
   * Size of a response that was produced through the fair queue. It counts towards the connection's unread bytes until
   * the stream closes.
   */
  responseBytes = 0;
  remoteEnded = false;
  /** The response's header block, if it is not the service's default. */
  responseHead: Uint8Array | null = null;
  trailers: Trailers | null = null;
  readonly #host: StreamHost;
  #isPaused = false;

  constructor(id: number, host: StreamHost, sendWindow: number, bodyLength: number) {
    super(id, sendWindow);
    this.#host = host;
    this.remainingBodyBytes = bodyLength;
  }

  get flow(): Flow {
    return this.#host.flow;
  }

  /** Returns true if a message of this size may be queued. The limit is shared by all streams of the connection. */
  hasCapacity(bytes: number): boolean {
    return this.#host.hasCapacity(bytes);
  }

  /**
   * Queues the single message of a response that was produced through the fair queue, and adds its size to the
   * connection's unread bytes.
   */
  respond(message: OutgoingMessage): void {
    if (this.isClosed || this.trailers !== null) return;
    this.responseBytes = message.length;
    this.flow.addUnreadBytes(message.length);
    this.send(message);
  }

  /** Queues a response message. The message is dropped if the response has already ended. */
  send(message: OutgoingMessage): void {
    if (this.isClosed || this.trailers !== null) return;
    this.enqueue(message);
    this.#host.queued(this, message.length);
  }

  /** Ends the response after its queued messages have been sent. */
  end(trailers: Trailers): void {
    if (this.isClosed || this.trailers !== null) return;
    this.trailers = trailers;
    this.#host.queued(this, 0);
  }

  /**
   * Ends the response immediately and drops its queued messages. If a message is partially sent, resets the stream with
   * `code` instead.
   */
  abort(trailers: Trailers, code: ErrorCode): void {
    if (this.isClosed) return;
    if (this.sentBytes > 0) return this.#host.reset(this, code);
    const dropped = this.queuedBytes;
    this.dequeueAll();
    // Only header blocks remain, and they are not flow-controlled, so the stream must stop waiting for the window.
    this.queue?.remove(this);
    this.#host.queued(this, -dropped);
    this.trailers = trailers;
  }

  /** Closes the stream with RST_STREAM, and drops its queued data. */
  reset(code: ErrorCode): void {
    if (!this.isClosed) this.#host.reset(this, code);
  }

  /** Stops replenishing the receive window until `resume` is called. The client can still use its remaining window. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.replenish();
  }

  /**
   * Restores the receive window to its default size once at least half of it has been used. Does nothing if the stream
   * is paused or closed, or the request is complete.
   */
  replenish(): void {
    if (this.#isPaused || this.remoteEnded || this.isClosed || this.receiveWindow > DEFAULT_WINDOW / 2) return;
    this.#host.grant(this, DEFAULT_WINDOW - this.receiveWindow);
  }

  /**
   * Grows the receive window to `bytes` in one WINDOW_UPDATE, when that much data is known to follow. Does nothing if
   * the stream is paused or the request is complete.
   */
  expect(bytes: number): void {
    const missing = bytes - this.receiveWindow;
    if (missing > 0 && !this.#isPaused && !this.remoteEnded) this.#host.grant(this, missing);
  }

  /**
   * Adds `bytes`, which may be negative, to the buffered request bytes. Returns false if the client is over its limit.
   */
  addBufferedBytes(bytes: number): boolean {
    this.bufferedBytes += bytes;
    return this.#host.addBufferedBytes(bytes);
  }
}
