/**
 * Splits a peer's byte stream into frames, regardless of chunk boundaries.
 *
 *     chunk   | ...rest of a frame | frame | frame | start of a frame...
 *               └ reassembled        └ passed on       └ buffered
 *
 * A frame that lies entirely within one chunk is not copied. Any other frame is reassembled in a buffer of its exact
 * size, so the work stays linear even if the peer sends one byte at a time.
 */
import { allocate } from "../../wire/allocate.ts";
import { ConnectionError } from "./errors.ts";
import { DEFAULT_MAX_FRAME, ErrorCode, FRAME_HEADER_BYTES, lengthAt, PREFACE } from "./frames.ts";

export interface FrameHandler {
  /**
   * Receives a frame that starts at `at` and has `length` bytes of payload. The bytes are never modified afterwards.
   */
  frame(bytes: Uint8Array, at: number, length: number): void;
}

export class FrameReader {
  readonly #handler: FrameHandler;
  readonly #preface: string;
  /** The number of preface bytes received so far. */
  #prefaceBytes = 0;
  /** The buffer for an incomplete frame or frame header. Its first `#partialBytes` bytes are filled. */
  #partial: Uint8Array | null = null;
  #partialBytes = 0;

  /** @param preface the bytes expected before the first frame: `PREFACE` from a client, and none from a server */
  constructor(handler: FrameHandler, preface: string = PREFACE) {
    this.#handler = handler;
    this.#preface = preface;
  }

  /** Whether the last chunk ended in the middle of a frame. */
  get isInFrame(): boolean {
    return this.#partial !== null;
  }

  /** @throws ConnectionError for an invalid preface or an oversized frame. Errors from the handler propagate. */
  feed(chunk: Uint8Array): void {
    const end = chunk.length;
    let at = this.#prefaceBytes < this.#preface.length ? this.#readPreface(chunk) : 0;
    if (this.#partial !== null) at = this.#continuePartial(this.#partial, chunk, at);
    while (end - at >= FRAME_HEADER_BYTES) {
      const length = lengthAt(chunk, at);
      checkLength(length);
      const next = at + FRAME_HEADER_BYTES + length;
      if (next > end) break;
      this.#handler.frame(chunk, at, length);
      at = next;
    }
    if (at < end) this.#startPartial(chunk, at);
  }

  #readPreface(chunk: Uint8Array): number {
    let at = 0;
    while (at < chunk.length && this.#prefaceBytes < this.#preface.length) {
      if (chunk[at] !== this.#preface.charCodeAt(this.#prefaceBytes)) {
        throw new ConnectionError(ErrorCode.protocolError, "invalid HTTP/2 connection preface");
      }
      at += 1;
      this.#prefaceBytes += 1;
    }
    return at;
  }

  #startPartial(chunk: Uint8Array, from: number): void {
    const available = chunk.length - from;
    const size = available < FRAME_HEADER_BYTES ? FRAME_HEADER_BYTES : FRAME_HEADER_BYTES + lengthAt(chunk, from);
    const partial = allocate(size);
    partial.set(chunk.subarray(from));
    this.#partial = partial;
    this.#partialBytes = available;
  }

  /**
   * Appends to the incomplete frame, and delivers it if it is complete. Returns the offset after the consumed bytes.
   */
  #continuePartial(partial: Uint8Array, chunk: Uint8Array, from: number): number {
    let at = this.#fill(partial, chunk, from);
    if (this.#partialBytes < partial.length) return at;
    if (partial.length === FRAME_HEADER_BYTES) {
      const length = lengthAt(partial, 0);
      checkLength(length);
      const whole = allocate(FRAME_HEADER_BYTES + length);
      whole.set(partial);
      this.#partial = whole;
      at = this.#fill(whole, chunk, at);
      if (this.#partialBytes < whole.length) return at;
      partial = whole;
    }
    this.#partial = null;
    this.#handler.frame(partial, 0, partial.length - FRAME_HEADER_BYTES);
    return at;
  }

  #fill(partial: Uint8Array, chunk: Uint8Array, from: number): number {
    const to = Math.min(chunk.length, from + partial.length - this.#partialBytes);
    partial.set(chunk.subarray(from, to), this.#partialBytes);
    this.#partialBytes += to - from;
    return to;
  }
}

/**
 * Rejects frames above the default SETTINGS_MAX_FRAME_SIZE, because this implementation never advertises a larger one.
 */
function checkLength(length: number): void {
  if (length <= DEFAULT_MAX_FRAME) return;
  const text = `a frame of ${length} bytes is larger than SETTINGS_MAX_FRAME_SIZE, ${DEFAULT_MAX_FRAME}`;
  throw new ConnectionError(ErrorCode.frameSizeError, text);
}
