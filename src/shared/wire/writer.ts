/**
 * Writes the protobuf wire format (https://protobuf.dev/programming-guides/encoding/) backwards, from the last byte to
 * the first.
 *
 *     chunk  [ free ............. | this message | previously returned messages ]
 *                                 ^ position     ^ end
 *
 * An embedded message is preceded by its length. When writing backwards, the length is known by the time it is needed,
 * so no sizing pass is required. Callers must therefore write fields in descending order, and each field as content,
 * then length, then tag. Messages are returned as views of a shared chunk, without copying. A large message gets its
 * own chunk.
 */
import { assert, GrpcStatus, QuorateError } from "../../errors.ts";
import { conversion } from "./byte-string.ts";
import type { ByteString } from "./kv.ts";

/** Size of a shared chunk, in bytes. A message that does not fit in the remaining space moves to a new chunk. */
const CHUNK_SIZE = 128 * 1024;
/**
 * Extra space allocated in front of a large value, for its key, numeric fields and header. It is small because excess
 * allocation triggers garbage collections, each of which scans all keys.
 */
const HEADROOM_BYTES = 4 * 1024;
const NO_CHUNK = new Uint8Array(0);

const TWO_32 = 4294967296;

/** Scratch space for splitting a bigint into 32-bit halves without bigint arithmetic. */
const scratch: BigUint64Array<ArrayBuffer> = new BigUint64Array(1);
const halves: Uint32Array<ArrayBuffer> = new Uint32Array(scratch.buffer);
/** Index of the low half in `halves`: 0 on little-endian machines. */
const LOW: 0 | 1 = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1 ? 0 : 1;
const HIGH: 0 | 1 = LOW === 0 ? 1 : 0;

const utf8 = new TextEncoder();

export class Writer {
  #chunk: Uint8Array;
  #position: number;
  #end: number;
  #maxBytes: number = Number.POSITIVE_INFINITY;
  /** Saves the shared chunk and its free size while a large message is written to its own chunk. */
  #shared: Uint8Array = NO_CHUNK;
  #sharedEnd = 0;

  constructor() {
    this.#chunk = conversion.allocate(CHUNK_SIZE);
    this.#position = CHUNK_SIZE;
    this.#end = CHUNK_SIZE;
  }

  /**
   * Starts a message, and discards anything written since the last `finish`.
   * @param maxBytes size limit; writing a longer message throws QuorateError RESPONSE_TOO_LARGE
   */
  begin(maxBytes: number = Number.POSITIVE_INFINITY): void {
    this.#position = this.#end;
    this.#maxBytes = maxBytes;
  }

  /** Returns the message written since `begin`. The writer never modifies those bytes again. */
  finish(): Uint8Array {
    const message = this.#chunk.subarray(this.#position, this.#end);
    this.#end = this.#position;
    if (this.#chunk.length > CHUNK_SIZE) {
      this.#chunk = this.#shared;
      this.#end = this.#sharedEnd;
      this.#shared = NO_CHUNK;
    }
    return message;
  }

  /** Number of bytes written since `begin`. Pass an earlier value to `lengthSince` to write a length prefix. */
  get written(): number {
    return this.#end - this.#position;
  }

  /** Writes a one-byte tag (field number and wire type), which covers fields 1 to 15. */
  tag(tag: number): void {
    if (this.#position === 0) this.#grow(1);
    this.#chunk[--this.#position] = tag;
  }

  /**
   * Writes the length prefix of an embedded message: the number of bytes written since `written` was equal to `mark`.
   */
  lengthSince(mark: number): void {
    this.#unsigned32(this.#end - this.#position - mark);
  }

  /**
   * Writes an int64, uint64, int32 or enum.
   * @throws InvariantViolation if the value is not a safe integer
   */
  varint(value: number): void {
    if (value >= 0 && value < TWO_32) {
      // The bit shifts would silently drop a fractional part.
      if (!Number.isInteger(value)) assert(false, `varint: ${value} is not an integer`);
      this.#unsigned32(value);
      return;
    }
    if (!Number.isSafeInteger(value)) assert(false, `varint: ${value} is not a safe integer`);
    this.#unsigned64(value >>> 0, Math.floor(value / TWO_32) >>> 0);
  }

  /** Writes an int64 or uint64, modulo 2^64. */
  varint64(value: bigint): void {
    scratch[0] = value;
    this.#unsigned64(halves[LOW] ?? 0, halves[HIGH] ?? 0);
  }

  /** Writes a byte string, then its length prefix. */
  byteString(value: ByteString): void {
    const length = value.length;
    if (this.#position < length) this.#grow(length);
    this.#position -= length;
    conversion.write(this.#chunk, this.#position, value);
    this.#unsigned32(length);
  }

  /** Writes text as UTF-8, then its length prefix. */
  text(value: string): void {
    const bytes = utf8.encode(value);
    this.raw(bytes);
    this.#unsigned32(bytes.length);
  }

  /** Writes bytes without a length prefix. */
  raw(bytes: Uint8Array): void {
    if (this.#position < bytes.length) this.#grow(bytes.length);
    this.#position -= bytes.length;
    this.#chunk.set(bytes, this.#position);
  }

  #unsigned32(value: number): void {
    if (this.#position < 5) this.#grow(5);
    const chunk = this.#chunk;
    if (value < 0x80) {
      chunk[--this.#position] = value;
    } else if (value < 0x4000) {
      const at = this.#position - 2;
      this.#position = at;
      chunk[at] = (value & 0x7f) | 0x80;
      chunk[at + 1] = value >>> 7;
    } else if (value < 0x200000) {
      const at = this.#position - 3;
      this.#position = at;
      chunk[at] = (value & 0x7f) | 0x80;
      chunk[at + 1] = ((value >>> 7) & 0x7f) | 0x80;
      chunk[at + 2] = value >>> 14;
    } else {
      let at = this.#position - (value < 0x10000000 ? 4 : 5);
      this.#position = at;
      let rest = value;
      while (rest >= 0x80) {
        chunk[at++] = (rest & 0x7f) | 0x80;
        rest >>>= 7;
      }
      chunk[at] = rest;
    }
  }

  /** Writes a 64-bit varint from its halves `low` and `high`, each from 0 to 2^32 - 1. */
  #unsigned64(low: number, high: number): void {
    if (high === 0) {
      this.#unsigned32(low);
      return;
    }
    if (this.#position < 10) this.#grow(10);
    const chunk = this.#chunk;
    // The low 32 bits are all encoded, so the size depends only on the number of significant bits in `high`.
    const highBits = 64 - Math.clz32(high) - 32;
    const size = Math.ceil((32 + highBits) / 7);
    let at = this.#position - size;
    this.#position = at;
    chunk[at++] = (low & 0x7f) | 0x80;
    chunk[at++] = ((low >>> 7) & 0x7f) | 0x80;
    chunk[at++] = ((low >>> 14) & 0x7f) | 0x80;
    chunk[at++] = ((low >>> 21) & 0x7f) | 0x80;
    const fifth = (low >>> 28) | ((high & 0x07) << 4);
    if (size === 5) {
      chunk[at] = fifth;
      return;
    }
    chunk[at++] = fifth | 0x80;
    let rest = high >>> 3;
    while (rest >= 0x80) {
      chunk[at++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    chunk[at] = rest;
  }

  /** Moves the current message to a new chunk that has space for `size` more bytes in front of it. */
  #grow(size: number): void {
    const written = this.#end - this.#position;
    if (written + size > this.#maxBytes) throw tooLarge(written + size, this.#maxBytes);
    const capacity = Math.max(CHUNK_SIZE, Math.min(2 * written + size + HEADROOM_BYTES, this.#maxBytes));
    const chunk = conversion.allocate(capacity);
    if (capacity > CHUNK_SIZE && this.#chunk.length <= CHUNK_SIZE) {
      this.#shared = this.#chunk;
      this.#sharedEnd = this.#end;
    }
    chunk.set(this.#chunk.subarray(this.#position, this.#end), capacity - written);
    this.#chunk = chunk;
    this.#position = capacity - written;
    this.#end = capacity;
  }
}

/**
 * Creates the error for an oversized response, with the message that clients know from etcd's server. `bytes` is a
 * lower bound on the response's size.
 */
function tooLarge(bytes: number, maxBytes: number): QuorateError {
  const text = `grpc: trying to send message larger than max (${bytes} vs. ${maxBytes})`;
  return new QuorateError("RESPONSE_TOO_LARGE", GrpcStatus.resourceExhausted, text);
}
