/**
 * Reads the protobuf wire format (https://protobuf.dev/programming-guides/encoding/) from untrusted input. Every length
 * is checked against the remaining bytes before it is used. Malformed input throws a `QuorateError`, never another
 * exception.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { conversion } from "./byte-string.ts";
import type { ByteString } from "./kv.ts";

/** Wire types, the low three bits of a tag. */
const WireType = { varint: 0, fixed64: 1, bytes: 2, startGroup: 3, endGroup: 4, fixed32: 5 } as const;

/** Maximum nesting depth of skipped groups. Groups are a deprecated protobuf feature. */
const MAX_GROUP_DEPTH = 32;

const TWO_32 = 4294967296;

const scratch: BigInt64Array<ArrayBuffer> = new BigInt64Array(1);
const unsigned: BigUint64Array<ArrayBuffer> = new BigUint64Array(scratch.buffer);
const halves: Uint32Array<ArrayBuffer> = new Uint32Array(scratch.buffer);
const LOW: 0 | 1 = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1 ? 0 : 1;
const HIGH: 0 | 1 = LOW === 0 ? 1 : 0;

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Whether the input is a client's request or a server's response. This determines the error code. */
export type Origin = "request" | "response";

/**
 * Reads one message. Nested messages are read in place, so methods take an `end` offset instead of using sub-readers.
 */
export class Reader {
  /** Offset of the next byte. */
  position = 0;
  readonly length: number;
  readonly #bytes: Uint8Array;
  readonly #origin: Origin;
  /**
   * The low and high 32 bits of the varint that `#varint64` read last. They are signed, so that V8 stores them as small
   * integers.
   */
  #low = 0;
  #high = 0;

  constructor(bytes: Uint8Array, origin: Origin) {
    this.#bytes = bytes;
    this.#origin = origin;
    this.length = bytes.length;
  }

  /** Creates an error for malformed input at offset `at`. */
  malformed(detail: string, at: number = this.position): QuorateError {
    return this.#origin === "request"
      ? new QuorateError(
          "MALFORMED_REQUEST",
          GrpcStatus.invalidArgument,
          `the request is not a valid protobuf message: ${detail} (byte ${at} of ${this.length})`,
        )
      : new QuorateError(
          "MALFORMED_RESPONSE",
          GrpcStatus.internal,
          `the response is not a valid protobuf message: ${detail} (byte ${at} of ${this.length}); is the endpoint an etcd v3 server?`,
        );
  }

  /** Reads a field's tag: the field number times 8, plus the wire type. */
  tag(end: number): number {
    const start = this.position;
    const first = this.#bytes[start] ?? 0;
    if (first < 0x80 && first >= 8 && start < end) {
      this.position = start + 1;
      return first;
    }
    this.#varint64(end);
    if (this.#high !== 0) throw this.malformed("a tag of more than 32 bits", start);
    if (this.#low >>> 0 < 8) throw this.malformed("a field with number 0", start);
    return this.#low >>> 0;
  }

  /**
   * Reads an int64 or uint64 as a number.
   * @throws QuorateError if it is not a safe integer
   */
  number(end: number): number {
    const start = this.position;
    const value = this.#signed(end);
    if (!Number.isSafeInteger(value)) throw this.malformed("a number that is not below 2^53", start);
    return value;
  }

  /**
   * Reads an int64 as a number, clamped to the range of safe integers.
   *
   * Use it for bounds and comparison operands. No revision, version or count reaches 2^53, so clamping does not change
   * the result of a comparison. Clients do send the maximum int64 to mean "no limit".
   */
  bound(end: number): number {
    const value = this.#signed(end);
    return Number.isSafeInteger(value) ? value : Math.sign(value) * Number.MAX_SAFE_INTEGER;
  }

  /** Reads an int32 or enum: the low 32 bits of the varint, signed. */
  int32(end: number): number {
    this.#varint64(end);
    return this.#low;
  }

  bool(end: number): boolean {
    this.#varint64(end);
    return (this.#low | this.#high) !== 0;
  }

  int64(end: number): bigint {
    this.#varint64(end);
    if ((this.#low | this.#high) === 0) return 0n;
    halves[LOW] = this.#low;
    halves[HIGH] = this.#high;
    return scratch[0] ?? 0n;
  }

  uint64(end: number): bigint {
    this.#varint64(end);
    halves[LOW] = this.#low;
    halves[HIGH] = this.#high;
    return unsigned[0] ?? 0n;
  }

  /** Reads the length prefix of a length-delimited field, and returns the offset at which the field ends. */
  lengthDelimited(end: number): number {
    const start = this.position;
    const first = this.#bytes[start] ?? 0x80;
    if (first >= 0x80 || start + first >= end) return this.#longLength(end);
    this.position = start + 1;
    return start + 1 + first;
  }

  #longLength(end: number): number {
    const start = this.position;
    this.#varint64(end);
    const left = end - this.position;
    const low = this.#low >>> 0;
    if (this.#high !== 0 || low > left) {
      throw this.malformed(`a field of ${(this.#high >>> 0) * TWO_32 + low} bytes where ${left} are left`, start);
    }
    return this.position + low;
  }

  byteString(end: number): ByteString {
    const stop = this.lengthDelimited(end);
    const string = conversion.slice(this.#bytes, this.position, stop);
    this.position = stop;
    return string;
  }

  /**
   * Reads a string field.
   * @throws QuorateError if it is not valid UTF-8
   */
  text(end: number): string {
    const stop = this.lengthDelimited(end);
    const bytes = this.#bytes.subarray(this.position, stop);
    try {
      const text = utf8.decode(bytes);
      this.position = stop;
      return text;
    } catch {
      throw this.malformed("a string that is not valid UTF-8");
    }
  }

  /** Skips an unknown field. */
  skip(tag: number, end: number): void {
    this.#skip(tag, end, 0);
  }

  #skip(tag: number, end: number, depth: number): void {
    switch (tag & 7) {
      case WireType.varint:
        this.#varint64(end);
        return;
      case WireType.fixed64:
        this.#advance(8, end);
        return;
      case WireType.bytes:
        this.position = this.lengthDelimited(end);
        return;
      case WireType.fixed32:
        this.#advance(4, end);
        return;
      case WireType.startGroup: {
        if (depth === MAX_GROUP_DEPTH) throw this.malformed(`groups nested more than ${MAX_GROUP_DEPTH} deep`);
        const endTag = tag - WireType.startGroup + WireType.endGroup;
        for (let inner = this.tag(end); inner !== endTag; inner = this.tag(end)) this.#skip(inner, end, depth + 1);
        return;
      }
      case WireType.endGroup:
        throw this.malformed("an end-group tag without a start-group tag");
      default:
        throw this.malformed(`wire type ${tag & 7}, which does not exist`);
    }
  }

  #advance(size: number, end: number): void {
    if (end - this.position < size) throw this.malformed("it ends within a field");
    this.position += size;
  }

  #signed(end: number): number {
    const first = this.#bytes[this.position] ?? 0x80;
    if (first < 0x80 && this.position < end) {
      this.position++;
      return first;
    }
    this.#varint64(end);
    // Avoid floating-point arithmetic for small values. Storing a floating-point result in a decoded message would make
    // V8 box that field in every object of the same shape.
    return this.#high === 0 ? this.#low >>> 0 : this.#high * TWO_32 + (this.#low >>> 0);
  }

  /** Reads 1 to 10 bytes into `#low` and `#high`; bits above the 64th are dropped, as protobuf prescribes. */
  #varint64(end: number): void {
    const bytes = this.#bytes;
    const start = this.position;
    let at = start;
    let low = 0;
    let high = 0;
    for (let shift = 0; ; shift += 7) {
      if (at >= end) throw this.malformed("it ends within a number", start);
      if (shift === 70) throw this.malformed("a number of more than 10 bytes", start);
      const byte = bytes[at++] ?? 0;
      const bits = byte & 0x7f;
      if (shift < 28) low |= bits << shift;
      else if (shift === 28) {
        low |= bits << 28;
        high = bits >>> 4;
      } else if (shift < 63) high |= bits << (shift - 32);
      else high |= (bits & 1) << 31;
      if (byte < 0x80) break;
    }
    this.position = at;
    this.#low = low;
    this.#high = high;
  }
}
