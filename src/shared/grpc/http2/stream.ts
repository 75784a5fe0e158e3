/**
 * One request and its answer on a connection (RFC 9113 §5), as the connection keeps it.
 *
 *     open ──▶ half-closed (remote): `remoteEnded` ──▶ closed: the answer's last frame is out
 *       └───────────────── a reset, from either side ─────────▲
 *
 * Its plain fields are the connection's and the sender's, who work on them for every frame; who serves the stream uses
 * the methods.
 */
import type { Flow } from "../fair-queue.ts";
import type { OutgoingMessage } from "../split-message.ts";
import { DEFAULT_WINDOW, type ErrorCode } from "./frames.ts";
import { Outgoing } from "./outgoing.ts";

/** Who serves a stream. */
export interface StreamConsumer {
  /** Once, before all else. */
  opened(): void;
  /** Bytes of the request's body: those of `bytes` from `from` up to `to`. They may be kept. */
  received(bytes: Uint8Array, from: number, to: number): void;
  /** The request is whole. */
  ended(): void;
  /** There is room for messages again, after there was none. */
  drained(): void;
  /** The stream is over: answered to its end, reset, or its connection is gone. Once, and nothing after it. */
  closed(): void;
}

/** What a stream asks of its connection. */
export interface StreamHost {
  /** Where work for the connection's streams waits for its turn. */
  readonly flow: Flow;
  /** There is something to send; so many more bytes wait. */
  queued(stream: Stream, bytes: number): void;
  /** Whether so many more bytes may wait for the client. */
  hasCapacity(bytes: number): boolean;
  /** So many more bytes of requests are kept. False: that is too much. */
  addBufferedBytes(bytes: number): boolean;
  reset(stream: Stream, code: ErrorCode): void;
  /** Lets the client send so many more bytes. */
  grant(stream: Stream, bytes: number): void;
}

/** How an answer ends. */
export interface Trailers {
  /** The header block behind the messages. Null: an empty DATA frame ends the stream. */
  readonly block: Uint8Array | null;
  /** The only header block of an answer without messages; null if it is to have two all the same. */
  readonly trailersOnly: Uint8Array | null;
}

export class Stream extends Outgoing<Stream> {
  consumer: StreamConsumer | null = null;
  /** Bytes of DATA that the client may send. */
  receiveWindow: number = DEFAULT_WINDOW;
  /** Bytes of body that "content-length" spoke of and that have not come; -1 if it was not sent. */
  remainingBodyBytes: number;
  /** Bytes of the request that are kept until it is answered. */
  bufferedBytes = 0;
  /** Of an answer that was made in its turn: counted by the flow until the stream is over. */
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

  /** Whether a message of so many bytes may be queued: other streams' answers wait for the same client. */
  hasCapacity(bytes: number): boolean {
    return this.#host.hasCapacity(bytes);
  }

  /** Queues the only message of an answer that was made in its turn. */
  respond(message: OutgoingMessage): void {
    if (this.isClosed || this.trailers !== null) return;
    this.responseBytes = message.length;
    this.flow.addUnreadBytes(message.length);
    this.send(message);
  }

  /** Queues a message of the answer; dropped if that has ended. */
  send(message: OutgoingMessage): void {
    if (this.isClosed || this.trailers !== null) return;
    this.enqueue(message);
    this.#host.queued(this, message.length);
  }

  /** Ends the answer, once its messages are out. */
  end(trailers: Trailers): void {
    if (this.isClosed || this.trailers !== null) return;
    this.trailers = trailers;
    this.#host.queued(this, 0);
  }

  /** Ends the answer at once, without what waits; a message that is half out leaves nothing but a reset. */
  abort(trailers: Trailers, code: ErrorCode): void {
    if (this.isClosed) return;
    if (this.sentBytes > 0) return this.#host.reset(this, code);
    const dropped = this.queuedBytes;
    this.dequeueAll();
    // What is left are headers, which need no window: it does not wait for one any more.
    this.queue?.remove(this);
    this.#host.queued(this, -dropped);
    this.trailers = trailers;
  }

  /** Closes the stream with RST_STREAM, and drops its queued data. */
  reset(code: ErrorCode): void {
    if (!this.isClosed) this.#host.reset(this, code);
  }

  /** Lets the client send no more than it was allowed already. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.replenish();
  }

  /** After bytes have come: allows as many again, now and then. */
  replenish(): void {
    if (this.#isPaused || this.remoteEnded || this.isClosed || this.receiveWindow > DEFAULT_WINDOW / 2) return;
    this.#host.grant(this, DEFAULT_WINDOW - this.receiveWindow);
  }

  /** This many bytes will come: allows them at once, instead of piece by piece. */
  expect(bytes: number): void {
    const missing = bytes - this.receiveWindow;
    if (missing > 0 && !this.#isPaused && !this.remoteEnded) this.#host.grant(this, missing);
  }

  /** So many more bytes of the request are kept, or fewer. False: the client has too much under way. */
  addBufferedBytes(bytes: number): boolean {
    this.bufferedBytes += bytes;
    return this.#host.addBufferedBytes(bytes);
  }
}
