/**
 * The frame format, used on a connection after the handshake. Numbers are little-endian.
 *
 *     0        4     5      6         8        12         16    20
 *     | length | kind| flags| reserved| group  | sequence | crc | payload ...
 *
 * `length` is the payload size. `sequence` numbers the frames in each direction of a connection from 0 (modulo 2^32) to
 * detect gaps and duplicates. `crc` covers the first 16 bytes and the payload. Flags and reserved bytes are zero.
 */
import { allocate } from "../../shared/wire/allocate.ts";
import { cachedCrc32, markImmutable } from "../../shared/wire/crc-cache.ts";
import type { Checksum } from "./checksum.ts";
import { FrameKind } from "./transport.ts";

export const FRAME_HEADER_BYTES = 20;

/** Bytes of the header that the checksum covers. */
const CHECKED_BYTES = 16;

/**
 * Keepalive frames, which the transport handles itself and which belong to no group. A ping may carry a bootstrap ID
 * or a receipt (frame-progress.ts).
 */
export const PING = 254;
export const PONG = 255;

const KNOWN_KINDS: ReadonlySet<number> = new Set<number>([...Object.values(FrameKind), PING, PONG]);

/** Encodes the header of a frame whose payload is the concatenation of `pieces`, `length` bytes in total. */
export function frameHeader(
  kind: number,
  group: number,
  sequence: number,
  pieces: readonly Uint8Array[],
  length: number,
  checksum: Checksum,
): Uint8Array {
  putUint32(scratch, 0, length);
  scratch[4] = kind;
  putUint32(scratch, 8, group);
  putUint32(scratch, 12, sequence);
  let crc = checksum(scratch, 0);
  for (const piece of pieces) crc = cachedCrc32(checksum, piece, crc);
  const header = new Uint8Array(FRAME_HEADER_BYTES);
  header.set(scratch);
  putUint32(header, CHECKED_BYTES, crc);
  return header;
}

/**
 * Scratch buffer for `frameHeader`. Creating a subarray of each new header would cost more than the rest of the
 * function.
 */
const scratch = new Uint8Array(CHECKED_BYTES);

function putUint32(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value;
  bytes[offset + 1] = value >>> 8;
  bytes[offset + 2] = value >>> 16;
  bytes[offset + 3] = value >>> 24;
}

function uint32(bytes: Uint8Array, offset: number): number {
  return (
    ((bytes[offset] ?? 0) |
      ((bytes[offset + 1] ?? 0) << 8) |
      ((bytes[offset + 2] ?? 0) << 16) |
      ((bytes[offset + 3] ?? 0) << 24)) >>>
    0
  );
}

const EMPTY = new Uint8Array(0);

/**
 * Parses frames from the incoming byte stream of one connection.
 *
 * A payload within one chunk is delivered as a view of that chunk, unless the chunk is borrowed. A payload that spans
 * chunks is copied once.
 */
export class FrameReader {
  readonly #maxFrameBytes: number;
  readonly #checksum: Checksum;
  readonly #deliver: (kind: number, group: number, payload: Uint8Array) => void;
  readonly #header = new Uint8Array(FRAME_HEADER_BYTES);
  readonly #checksummedBytes = this.#header.subarray(0, CHECKED_BYTES);
  /** Number of header bytes received so far. */
  #headerBytes = 0;
  /** Buffer for the current frame's payload, used when it spans chunks or its chunk is borrowed. */
  #payload: Uint8Array = EMPTY;
  #payloadBytes = 0;
  #sequence = 0;
  #stopped = false;

  constructor(
    maxFrameBytes: number,
    checksum: Checksum,
    deliver: (kind: number, group: number, payload: Uint8Array) => void,
  ) {
    this.#maxFrameBytes = maxFrameBytes;
    this.#checksum = checksum;
    this.#deliver = deliver;
  }

  /** The payload size of the frame that has partly arrived, or 0 if there is none. */
  get incompleteBytes(): number {
    return this.#payload.length;
  }

  /** How many of `incompleteBytes` have arrived. */
  get receivedBytes(): number {
    return this.#payloadBytes;
  }

  /** The sequence number of the next frame to be delivered. */
  get sequence(): number {
    return this.#sequence;
  }

  /** Stops delivering frames, including any that remain in the current chunk. */
  stop(): void {
    this.#stopped = true;
    this.#payload = EMPTY;
  }

  /**
   * Parses a chunk and delivers its complete frames. Returns null on success. If the stream is corrupt, stops the
   * reader and returns the reason.
   * @param borrowed the chunk's memory is reused after this call, so payloads are copied out of it
   */
  push(chunk: Uint8Array, borrowed = false): string | null {
    let offset = 0;
    while (!this.#stopped) {
      if (this.#headerBytes < FRAME_HEADER_BYTES) {
        while (this.#headerBytes < FRAME_HEADER_BYTES) {
          if (offset === chunk.length) return null;
          this.#header[this.#headerBytes++] = chunk[offset++] as number;
        }
        const problem = this.#validateHeader();
        if (problem !== null) return this.#fail(problem);
      }
      const length = uint32(this.#header, 0);
      let payload: Uint8Array;
      if (!borrowed && this.#payloadBytes === 0 && chunk.length - offset >= length) {
        payload = chunk.subarray(offset, offset + length);
        offset += length;
      } else {
        if (this.#payload.length === 0) this.#payload = allocate(length);
        const part = chunk.subarray(offset, offset + length - this.#payloadBytes);
        this.#payload.set(part, this.#payloadBytes);
        this.#payloadBytes += part.length;
        offset += part.length;
        if (this.#payloadBytes < length) return null;
        payload = markImmutable(this.#payload);
      }
      const problem = this.#finishFrame(payload);
      if (problem !== null) return this.#fail(problem);
    }
    return null;
  }

  #validateHeader(): string | null {
    const header = this.#header;
    const length = uint32(header, 0);
    const kind = header[4] ?? 0;
    const sequence = uint32(header, 12);
    if (length > this.#maxFrameBytes) return `a frame of ${length} bytes, above the limit of ${this.#maxFrameBytes}`;
    if (!KNOWN_KINDS.has(kind)) return `a frame of the unknown kind ${kind}`;
    if (header[5] !== 0 || header[6] !== 0 || header[7] !== 0) return "a frame with unknown flags";
    if (sequence !== this.#sequence) {
      return `frame ${sequence} when ${this.#sequence} was expected: frames were lost or repeated`;
    }
    return null;
  }

  #finishFrame(payload: Uint8Array): string | null {
    const header = this.#header;
    const crc = cachedCrc32(this.#checksum, payload, this.#checksum(this.#checksummedBytes, 0));
    if (crc !== uint32(header, 16)) return `frame ${this.#sequence} is damaged: its checksum does not match`;
    this.#sequence = (this.#sequence + 1) >>> 0;
    this.#headerBytes = 0;
    this.#payload = EMPTY;
    this.#payloadBytes = 0;
    this.#deliver(header[4] ?? 0, uint32(header, 8), payload);
    return null;
  }

  #fail(problem: string): string {
    this.stop();
    return problem;
  }
}
