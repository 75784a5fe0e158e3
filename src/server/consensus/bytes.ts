/**
 * Fixed-layout little-endian encoding and decoding, used for everything that the engines persist or send.
 *
 * A reader never reads past the end of its input. A writer must be filled exactly, so a miscalculated length is
 * detected during encoding.
 */
import type { MemberId } from "../../environment.ts";
import { InvariantViolation } from "../../errors.ts";

/**
 * Thrown by decoders for malformed input. A malformed message from a peer is dropped and counted, and is never fatal.
 */
export class DecodeError extends Error {
  override readonly name = "DecodeError";
}

const twoTo32 = 4294967296;
const twoTo21 = 2097152;

/** Shared scratch buffer for 64-bit conversions, which avoids the cost of a DataView per small buffer. */
const scratch = new Uint8Array(8);
const scratchView = new DataView(scratch.buffer);

/** Fills a buffer whose size is known in advance. */
export class ByteWriter {
  readonly #bytes: Uint8Array;
  #offset = 0;

  constructor(size: number) {
    this.#bytes = new Uint8Array(size);
  }

  /** Reserves the next `size` bytes and returns their offset. */
  #reserve(size: number): number {
    const offset = this.#offset;
    this.#offset = offset + size;
    if (this.#offset > this.#bytes.length)
      throw new InvariantViolation(`${this.#offset} bytes do not fit into a buffer of ${this.#bytes.length}`);
    return offset;
  }

  u8(value: number): void {
    this.#bytes[this.#reserve(1)] = value;
  }

  u16(value: number): void {
    const offset = this.#reserve(2);
    this.#bytes[offset] = value;
    this.#bytes[offset + 1] = value >>> 8;
  }

  u32(value: number): void {
    this.#writeWord(this.#reserve(4), value);
  }

  i32(value: number): void {
    this.#writeWord(this.#reserve(4), value);
  }

  #writeWord(offset: number, value: number): void {
    const bytes = this.#bytes;
    bytes[offset] = value;
    bytes[offset + 1] = value >>> 8;
    bytes[offset + 2] = value >>> 16;
    bytes[offset + 3] = value >>> 24;
  }

  /** Writes a non-negative integer below 2^53 as eight bytes. */
  u53(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) {
      throw new InvariantViolation(`cannot encode ${value}: not an integer from 0 to 2^53-1`);
    }
    const offset = this.#reserve(8);
    this.#writeWord(offset, value % twoTo32);
    this.#writeWord(offset + 4, Math.floor(value / twoTo32));
  }

  f64(value: number): void {
    scratchView.setFloat64(0, value, true);
    this.raw(scratch);
  }

  memberId(value: MemberId): void {
    scratchView.setBigUint64(0, value, true);
    this.raw(scratch);
  }

  raw(value: Uint8Array): void {
    this.#bytes.set(value, this.#reserve(value.length));
  }

  /** Returns the buffer, and throws if it is not completely filled. */
  finish(): Uint8Array {
    if (this.#offset !== this.#bytes.length)
      throw new InvariantViolation(`encoded ${this.#offset} bytes into a buffer of ${this.#bytes.length}`);
    return this.#bytes;
  }
}

/** Reads a buffer sequentially. Every method throws `DecodeError` instead of reading past the end. */
export class ByteReader {
  readonly #bytes: Uint8Array;
  #offset = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get remaining(): number {
    return this.#bytes.length - this.#offset;
  }

  #consume(size: number): number {
    const offset = this.#offset;
    if (offset + size > this.#bytes.length) {
      throw new DecodeError(`${size} bytes expected at offset ${offset}, ${this.#bytes.length - offset} left`);
    }
    this.#offset = offset + size;
    return offset;
  }

  u8(): number {
    return this.#bytes[this.#consume(1)] as number;
  }

  u16(): number {
    const offset = this.#consume(2);
    return (this.#bytes[offset] as number) | ((this.#bytes[offset + 1] as number) << 8);
  }

  u32(): number {
    return this.#readWord(this.#consume(4)) >>> 0;
  }

  i32(): number {
    return this.#readWord(this.#consume(4));
  }

  /** Reads four bytes as a signed integer. */
  #readWord(offset: number): number {
    const bytes = this.#bytes;
    const low = (bytes[offset] as number) | ((bytes[offset + 1] as number) << 8);
    return low | ((bytes[offset + 2] as number) << 16) | ((bytes[offset + 3] as number) << 24);
  }

  /** Copies the next eight bytes into `scratch`. */
  #readIntoScratch(): void {
    const offset = this.#consume(8);
    for (let byte = 0; byte < 8; byte++) scratch[byte] = this.#bytes[offset + byte] as number;
  }

  u53(): number {
    const offset = this.#consume(8);
    const high = this.#readWord(offset + 4) >>> 0;
    // The high word of a number below 2^53 has at most 53 - 32 = 21 bits.
    if (high >= twoTo21) throw new DecodeError(`number at offset ${offset} is 2^53 or more`);
    return high * twoTo32 + (this.#readWord(offset) >>> 0);
  }

  /** Reads a double, and throws if it is not finite. */
  f64(): number {
    const offset = this.#offset;
    this.#readIntoScratch();
    const value = scratchView.getFloat64(0, true);
    if (!Number.isFinite(value)) throw new DecodeError(`number at offset ${offset} is not finite`);
    return value;
  }

  memberId(): MemberId {
    this.#readIntoScratch();
    return scratchView.getBigUint64(0, true);
  }

  /** Returns the next `size` bytes as a view, without copying. */
  raw(size: number): Uint8Array {
    const offset = this.#consume(size);
    return this.#bytes.subarray(offset, offset + size);
  }

  /** Throws if any bytes are left unread. */
  end(): void {
    if (this.remaining !== 0) throw new DecodeError(`${this.remaining} unexpected trailing bytes`);
  }
}
