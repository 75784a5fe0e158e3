/**
 * Tracks the streams of a client connection.
 *
 *     waiting (at the server's concurrency limit) ──▶ admitted (has an ID) ──▶ removed (recent IDs are remembered)
 */
import { ConnectionError, mustNotBeIdle, protocolError } from "../http2/errors.ts";
import { ErrorCode, MAX_STREAM_ID } from "../http2/frames.ts";
import { LinkedQueue } from "../http2/linked-queue.ts";
import { Streams } from "../http2/streams.ts";
import type { ClientStream } from "./client-stream.ts";

export class ClientStreams {
  /** The server's SETTINGS_MAX_CONCURRENT_STREAMS. */
  maxConcurrent: number = Number.POSITIVE_INFINITY;
  readonly #waiting = new LinkedQueue<ClientStream>();
  readonly #admitted = new Streams<ClientStream>();
  #nextId: number;
  /** The last stream ID in the server's GOAWAY. The server does not process streams with higher IDs. */
  #lastAcceptedId = MAX_STREAM_ID;

  /** @param nextId the ID of the first stream, which must be odd */
  constructor(nextId: number) {
    this.#nextId = nextId;
  }

  /** The number of admitted streams. */
  get size(): number {
    return this.#admitted.size;
  }

  /** True if no stream IDs are left. */
  get areIdsExhausted(): boolean {
    return this.#nextId > MAX_STREAM_ID;
  }

  enqueue(stream: ClientStream): void {
    this.#waiting.push(stream);
  }

  /**
   * Assigns an ID to the oldest waiting stream and returns it. Returns null if no stream is waiting, the concurrency
   * limit is reached, or no stream IDs are left.
   */
  admit(): ClientStream | null {
    if (this.areIdsExhausted || this.#admitted.size >= this.maxConcurrent) return null;
    const stream = this.#waiting.shift();
    if (stream === null) return null;
    stream.id = this.#nextId;
    stream.isAdmitted = true;
    this.#nextId += 2;
    this.#admitted.lastId = stream.id;
    this.#admitted.add(stream);
    return stream;
  }

  /** Returns the admitted streams. */
  all(): ClientStream[] {
    return this.#admitted.all();
  }

  remove(id: number, isResetByUs: boolean): void {
    this.#admitted.remove(id, isResetByUs);
  }

  /**
   * Returns the stream for a DATA or HEADERS frame, or null if the stream is closed and the late frame can be ignored.
   * @throws ConnectionError if the stream was never opened, or the server has already ended it
   */
  find(id: number, name: string): ClientStream | null {
    const stream = this.peek(id, name);
    if (stream !== null || !this.#admitted.hasClosed(id)) return stream;
    throw new ConnectionError(ErrorCode.streamClosed, `${name} for stream ${id}, which the server had ended`);
  }

  /**
   * Returns the stream for a frame that may also arrive after the stream has closed, or null if it has closed.
   * @throws ConnectionError if the stream was never opened
   */
  peek(id: number, name: string): ClientStream | null {
    const stream = this.#admitted.get(id);
    if (stream === null) mustNotBeIdle(id, this.#admitted.lastId, name);
    else if (!stream.headersSent) throw protocolError(`${name} for stream ${id}, which was not opened`);
    return stream;
  }

  /** Records the last stream ID of a GOAWAY. A later GOAWAY cannot increase it (RFC 9113 §6.8). */
  setLastAcceptedId(id: number): void {
    this.#lastAcceptedId = Math.min(id, this.#lastAcceptedId);
  }

  /**
   * Closes and returns the streams that the server will never process: those not yet sent, and those above the last
   * stream ID of its GOAWAY.
   */
  removeRefused(): ClientStream[] {
    const refused = this.all().filter((stream) => !stream.headersSent || stream.id > this.#lastAcceptedId);
    for (const { id } of refused) this.remove(id, true);
    refused.push(...this.#removeWaiting());
    for (const stream of refused) {
      stream.isRefused = true;
      stream.close();
    }
    return refused;
  }

  /** Returns all streams and empties the wait queue. Called when the connection closes. */
  takeAll(): ClientStream[] {
    return [...this.all(), ...this.#removeWaiting()];
  }

  #removeWaiting(): ClientStream[] {
    const waiting: ClientStream[] = [];
    for (let stream = this.#waiting.shift(); stream !== null; stream = this.#waiting.shift()) waiting.push(stream);
    return waiting;
  }
}
