/**
 * Assembles header blocks from a HEADERS frame and its CONTINUATION frames (RFC 9113 §6.2, §6.10). A block that fits in
 * one frame, which is the usual case, is not copied.
 */
import { excessiveLoadError, mustHaveStream, protocolError, wrongLength } from "./errors.ts";
import { Flag } from "./frames.ts";
import type { Limits } from "./limits.ts";

export interface HeaderBlockHandler {
  /** Receives a complete header block, from `from` up to `to`. */
  headerBlock(bytes: Uint8Array, from: number, to: number, stream: number, endStream: boolean): void;
}

/** Limits on one header block. */
type BlockLimits = Pick<Limits, "maxContinuations" | "maxHeaderListBytes">;

/** A header block that is waiting for more CONTINUATION frames. */
interface OpenBlock {
  readonly stream: number;
  readonly endStream: boolean;
  bytes: Uint8Array;
  continuations: number;
}

/** The size of the stream dependency and weight, which are deprecated and ignored (RFC 9113 §5.3). */
const PRIORITY_BYTES = 5;

export class HeaderAssembler {
  readonly #limits: BlockLimits;
  readonly #handler: HeaderBlockHandler;
  #open: OpenBlock | null = null;

  constructor(limits: BlockLimits, handler: HeaderBlockHandler) {
    this.#limits = limits;
    this.#handler = handler;
  }

  /**
   * The ID of the stream with an unfinished header block, or 0 if there is none. The next frame must be a CONTINUATION
   * for that stream.
   */
  get openStream(): number {
    return this.#open === null ? 0 : this.#open.stream;
  }

  /**
   * Handles a HEADERS frame with its payload from `start` up to `end`.
   * @throws ConnectionError if the frame is malformed
   */
  headers(bytes: Uint8Array, start: number, end: number, flags: number, stream: number): void {
    mustHaveStream(stream, "HEADERS");
    const isPadded = (flags & Flag.padded) !== 0;
    const from = start + (isPadded ? 1 : 0) + ((flags & Flag.priority) !== 0 ? PRIORITY_BYTES : 0);
    if (from > end) throw wrongLength("HEADERS with padding or priority", end - start, `at least ${from - start}`);
    const to = isPadded ? end - (bytes[start] ?? 0) : end;
    if (to < from) throw protocolError("HEADERS have more padding than payload");
    const endStream = (flags & Flag.endStream) !== 0;
    if ((flags & Flag.endHeaders) !== 0) this.#handler.headerBlock(bytes, from, to, stream, endStream);
    else this.#open = { stream, endStream, bytes: bytes.slice(from, to), continuations: 0 };
  }

  /** @throws ConnectionError if there is no unfinished header block, or if the block exceeds a limit */
  continuation(bytes: Uint8Array, from: number, to: number, flags: number): void {
    const block = this.#open;
    if (block === null) throw protocolError("CONTINUATION without an unfinished header block");
    const { maxContinuations, maxHeaderListBytes } = this.#limits;
    block.continuations += 1;
    if (block.continuations > maxContinuations) {
      throw excessiveLoadError(`a header block in more than ${maxContinuations} CONTINUATION frames`);
    }
    const length = block.bytes.length + to - from;
    if (length > maxHeaderListBytes)
      throw excessiveLoadError(`a header block of more than ${maxHeaderListBytes} bytes`);
    const joined = new Uint8Array(length);
    joined.set(block.bytes);
    joined.set(bytes.subarray(from, to), block.bytes.length);
    block.bytes = joined;
    if ((flags & Flag.endHeaders) === 0) return;
    this.#open = null;
    this.#handler.headerBlock(joined, 0, length, block.stream, block.endStream);
  }
}
