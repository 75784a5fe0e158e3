/**
 * What one connection has to send, and when it may: acknowledgements and the like first, then the streams in turn, a
 * frame each, within the peer's windows, and no faster than the system takes it (RFC 9113 §5.2, §6.9).
 *
 *     control ─┐                                    ┌─▶ drained, sent: told when the bytes are on their way
 *     ready ───┴▶ slab ─▶ one write ─▶ connection ──┘
 *     starved: streams that wait for the connection's window
 *
 * A stream whose own window is used up stands nowhere: the peer's WINDOW_UPDATE puts it back. Both ends of a connection
 * send so; what stands around a stream's messages is theirs to say (`Framing`).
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

/** Room that a stream is given a turn in: for all header blocks and frame headers, and for some data. */
const STEP_BYTES = MIN_FREE_BYTES / 2;
/** Of that, what is not for data: longer header blocks and control frames there are none. */
const HEADERS_BYTES = STEP_BYTES / 2;
/** After so many bytes the others' turn comes, also if this peer reads as fast as we write. */
const MAX_PUMP_BYTES = 1 << 20;
/** The longest header block that the room for headers has place for, with its frame's header and that of the data. */
export const MAX_BLOCK_BYTES: number = HEADERS_BYTES - 4 * FRAME_HEADER_BYTES;

/** What stands around the messages of a stream, at one end or the other. */
export interface Framing<S> {
  /** Writes what comes before the first message. True: that was all. */
  begin(stream: S, slab: Slab): boolean;
  /** Nothing waits: writes what comes behind the last message, if that was it. Whether the stream's last frame is written. */
  end(stream: S, slab: Slab): boolean;
  /** The bytes of its last frame are on their way. */
  sent(stream: S): void;
  /** There is room for messages again, after there was none. */
  drained(stream: S): void;
}

/** What became of a stream's turn. */
const DONE = 0;
const MORE = 1;
const STARVED = 2;
const FINISHED = 3;
type Outcome = typeof DONE | typeof MORE | typeof STARVED | typeof FINISHED;

export class Sender<S extends Outgoing<S>> {
  /** Bytes of DATA that the peer takes on the whole connection. */
  window: number = DEFAULT_WINDOW;
  /** The largest frame that the peer takes. */
  maxFrame: number = DEFAULT_MAX_FRAME;
  /** Of messages that wait. */
  queuedBytes = 0;
  /** Something other than acknowledgements was sent since this was set to false. */
  hasSentStreamFrames = false;
  readonly #connection: Connection;
  readonly #slab: Slab;
  readonly #framing: Framing<S>;
  #control: Uint8Array[] = [];
  readonly #ready = new LinkedQueue<S>();
  readonly #starved = new LinkedQueue<S>();
  readonly #finished = new LinkedQueue<S>();
  #drained: S[] = [];
  /** The system has not taken all that was written. */
  #isBlocked = false;

  constructor(connection: Connection, slab: Slab, framing: Framing<S>) {
    this.#connection = connection;
    this.#slab = slab;
    this.#framing = framing;
  }

  /** Frames that wait. */
  get queuedControlFrames(): number {
    return this.#control.length;
  }

  /** `pump` would do something. */
  get hasWork(): boolean {
    return this.hasStreams || (!this.#isBlocked && this.#control.length > 0);
  }

  /** `pump` would send something of a stream. */
  get hasStreams(): boolean {
    return !this.#isBlocked && (!this.#ready.isEmpty || (this.window > 0 && !this.#starved.isEmpty));
  }

  /** A whole frame, in front of all streams' frames. */
  queueControl(frame: Uint8Array): void {
    this.#control.push(frame);
  }

  /** The stream has something to send, or may go on. */
  schedule(stream: S): void {
    if (stream.queue === null) this.#ready.push(stream);
  }

  /** The peer takes more on the whole connection. */
  increaseWindow(increment: number): void {
    this.window += increment;
  }

  /** The system took all that was written. */
  unblock(): void {
    this.#isBlocked = false;
  }

  /** Writes what may be sent now; some of it may be left, to be sent in another turn. */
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
   * Those that have waited for the window come first, and only as many as it has room for: a peer that opens it byte by byte
   * must not have all of them looked at each time.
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

  /** One frame of data at most, and what headers go with it. */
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

  /** Writes one frame, with as many of the queued messages as fit. False: not a byte. */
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

/** Writes `length` bytes of a prefixed message, from its byte `from` on, which may lie within the prefix. */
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
