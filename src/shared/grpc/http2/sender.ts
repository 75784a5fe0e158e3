/**
 * Schedules the outgoing frames of one connection. Control frames go first. Streams then send one frame each,
 * round-robin, subject to the peer's flow-control windows and to backpressure from the socket (RFC 9113 §5.2, §6.9).
 *
 *     control ─┐                                    ┌─▶ drained, sent: called after the write
 *     ready ───┴▶ slab ─▶ one write ─▶ connection ──┘
 *     starved: streams that are blocked on the connection window
 *
 * A stream that has exhausted its own window is in no queue until the peer's WINDOW_UPDATE schedules it again. Both the
 * client and the server use this class; each supplies a `Framing` for the frames around a stream's messages.
 */
import type { Connection } from "../../../environment.ts";
import { PREFIX_BYTES } from "../partial-message.ts";
import { copyMessage, type OutgoingMessage } from "../split-message.ts";
import {
  DEFAULT_MAX_FRAME,
  DEFAULT_WINDOW,
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  putFrameHeader,
  putUint32,
} from "./frames.ts";
import { LinkedQueue } from "./linked-queue.ts";
import type { Outgoing } from "./outgoing.ts";
import { MIN_FREE_BYTES, type Slab } from "./slab.ts";

/** Free slab space needed to serve a stream: enough for all its header blocks and frame headers, plus some data. */
const STEP_BYTES = MIN_FREE_BYTES / 2;
/** The part of `STEP_BYTES` that is reserved for headers. No header block or control frame is larger. */
const HEADERS_BYTES = STEP_BYTES / 2;
/** `pump` returns after this many bytes, so that a peer that reads quickly cannot starve other connections. */
const MAX_PUMP_BYTES = 1 << 20;
/** The largest header block that fits in `HEADERS_BYTES` together with the headers of the frames around it. */
export const MAX_BLOCK_BYTES: number = HEADERS_BYTES - 4 * FRAME_HEADER_BYTES;

/** Writes the frames before and after a stream's messages. The client and the server each implement it. */
export interface Framing<S> {
  /** Writes the frames that precede the first message. Returns true if they also end the stream. */
  begin(stream: S, slab: Slab): boolean;
  /**
   * Called when no message is queued. Writes the closing frames, if any are due. Returns true if the stream's last
   * frame has been written.
   */
  end(stream: S, slab: Slab): boolean;
  /** Called after the stream's last frame has been passed to the connection. */
  sent(stream: S): void;
  /** Called when a stream that was full can accept messages again. */
  drained(stream: S): void;
}

/**
 * Outcomes of serving a stream: it cannot send more for now, has more to send, is blocked on the connection window, or
 * has ended.
 */
const DONE = 0;
const MORE = 1;
const STARVED = 2;
const FINISHED = 3;
type Outcome = typeof DONE | typeof MORE | typeof STARVED | typeof FINISHED;

export class Sender<S extends Outgoing<S>> {
  /** The connection's send window, in bytes. */
  window: number = DEFAULT_WINDOW;
  /** The peer's SETTINGS_MAX_FRAME_SIZE. */
  maxFrame: number = DEFAULT_MAX_FRAME;
  /** Total size of the queued messages of all streams. */
  queuedBytes = 0;
  /** Set whenever a stream is served; control frames do not count. The connection clears it when a ping arrives. */
  hasSentStreamFrames = false;
  readonly #connection: Connection;
  readonly #slab: Slab;
  readonly #framing: Framing<S>;
  #control: Uint8Array[] = [];
  readonly #ready = new LinkedQueue<S>();
  readonly #starved = new LinkedQueue<S>();
  readonly #finished = new LinkedQueue<S>();
  #drained: S[] = [];
  /** True while the socket still buffers bytes of an earlier write. */
  #isBlocked = false;

  constructor(connection: Connection, slab: Slab, framing: Framing<S>) {
    this.#connection = connection;
    this.#slab = slab;
    this.#framing = framing;
  }

  /** Number of queued control frames. */
  get queuedControlFrames(): number {
    return this.#control.length;
  }

  /** Whether `pump` has anything to send. */
  get hasWork(): boolean {
    return this.hasStreams || (!this.#isBlocked && this.#control.length > 0);
  }

  /** Whether `pump` has a stream to serve. */
  get hasStreams(): boolean {
    return !this.#isBlocked && (!this.#ready.isEmpty || (this.window > 0 && !this.#starved.isEmpty));
  }

  /** Queues a complete control frame, which is sent before the frames of any stream. */
  queueControl(frame: Uint8Array): void {
    this.#control.push(frame);
  }

  /**
   * Schedules a stream that has something to send or whose window has opened. Does nothing if it is already in a queue.
   */
  schedule(stream: S): void {
    if (stream.queue === null) this.#ready.push(stream);
  }

  /** Applies a WINDOW_UPDATE to the connection window. */
  increaseWindow(increment: number): void {
    this.window += increment;
  }

  /** Allows writes again after the socket has drained. */
  unblock(): void {
    this.#isBlocked = false;
  }

  /**
   * Writes the frames that can be sent now. Stops after `MAX_PUMP_BYTES`, so work may remain for a later event-loop
   * iteration.
   */
  pump(): void {
    const slab = this.#slab;
    let remaining = MAX_PUMP_BYTES;
    while (remaining > 0 && this.hasWork) {
      slab.begin();
      this.#fill();
      const piece = slab.take();
      if (piece.length === 0) break;
      remaining -= piece.length;
      if (this.#connection.write([piece]) === 0) slab.release(piece);
      else this.#isBlocked = true;
    }
    this.#notifyStreams();
  }

  #notifyStreams(): void {
    for (let stream = this.#finished.shift(); stream !== null; stream = this.#finished.shift()) {
      this.#framing.sent(stream);
    }
    if (this.#drained.length === 0) return;
    const drained = this.#drained;
    this.#drained = [];
    for (const stream of drained) if (!stream.isClosed) this.#framing.drained(stream);
  }

  #fill(): void {
    const slab = this.#slab;
    this.#writeControl();
    while (slab.freeBytes >= STEP_BYTES) {
      const stream = this.#next();
      if (stream === null) break;
      const outcome = this.#step(stream);
      if (outcome === MORE) this.#ready.push(stream);
      else if (outcome === STARVED) this.#starved.push(stream);
      else if (outcome === FINISHED) this.#finished.push(stream);
    }
  }

  /**
   * Returns the next stream to serve. Streams that were blocked on the connection window go first, but only while the
   * window is open. Otherwise a peer that opens it one byte at a time would cause a scan of all of them for each byte.
   */
  #next(): S | null {
    return (this.window > 0 ? this.#starved.shift() : null) ?? this.#ready.shift();
  }

  #writeControl(): void {
    const slab = this.#slab;
    const control = this.#control;
    let n = 0;
    for (; n < control.length && slab.freeBytes >= STEP_BYTES; n++) {
      const frame = control[n] as Uint8Array;
      slab.bytes.set(frame, slab.at);
      slab.at += frame.length;
    }
    if (n > 0) this.#control = control.slice(n);
  }

  /** Writes at most one DATA frame of the stream, plus its headers or trailers if they are due. */
  #step(stream: S): Outcome {
    this.hasSentStreamFrames = true;
    if (!stream.headersSent) {
      stream.headersSent = true;
      if (this.#framing.begin(stream, this.#slab)) return FINISHED;
    }
    if (stream.message !== null) {
      if (!this.#writeData(stream)) return this.window <= 0 ? STARVED : DONE;
      if (stream.message !== null) return MORE;
    }
    return this.#framing.end(stream, this.#slab) ? FINISHED : DONE;
  }

  /** Writes one DATA frame with as many of the queued messages as fit. Returns false if no byte could be written. */
  #writeData(stream: S): boolean {
    const slab = this.#slab;
    const capacity = Math.min(stream.sendWindow, this.window, this.maxFrame, slab.freeBytes - HEADERS_BYTES);
    if (capacity <= 0) return false;
    const start = slab.at + FRAME_HEADER_BYTES;
    let length = 0;
    while (stream.message !== null && length < capacity) {
      length += this.#writeMessage(stream, stream.message, start + length, capacity - length);
    }
    const flags = stream.message === null ? stream.lastFrameFlags : Flag.none;
    putFrameHeader(slab.bytes, slab.at, length, FrameType.data, flags, stream.id);
    slab.at = start + length;
    stream.sendWindow -= length;
    this.window -= length;
    return true;
  }

  /** Copies up to `capacity` unsent bytes of the message into the slab, and returns their number. */
  #writeMessage(stream: S, message: OutgoingMessage, at: number, capacity: number): number {
    const { bytes } = this.#slab;
    const sent = stream.sentBytes;
    const remaining = stream.prefixBytes + message.length - sent;
    const length = Math.min(remaining, capacity);
    if (stream.prefixBytes === 0) {
      copyMessage(message, bytes, at, sent, sent + length);
    } else if (sent === 0 && length === remaining) {
      bytes[at] = 0;
      putUint32(bytes, at + 1, message.length);
      copyMessage(message, bytes, at + PREFIX_BYTES, 0, message.length);
    } else {
      writePartialMessage(bytes, at, message, sent, length);
    }
    if (length < remaining) {
      stream.sentBytes = sent + length;
    } else {
      this.queuedBytes -= message.length;
      if (stream.messageSent()) this.#drained.push(stream);
    }
    return length;
  }
}

/** Writes `length` bytes of a length-prefixed message, starting at offset `from`, which may be inside the prefix. */
function writePartialMessage(
  bytes: Uint8Array,
  at: number,
  message: OutgoingMessage,
  from: number,
  length: number,
): void {
  let position = at;
  const end = from + length;
  for (let n = from; n < Math.min(end, PREFIX_BYTES); n++) {
    bytes[position++] = n === 0 ? 0 : message.length >>> (8 * (PREFIX_BYTES - 1 - n));
  }
  if (end <= PREFIX_BYTES) return;
  const start = Math.max(0, from - PREFIX_BYTES);
  copyMessage(message, bytes, position, start, end - PREFIX_BYTES);
}
