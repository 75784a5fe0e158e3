/**
 * Reassembles a message that arrives in several chunks: first its prefix, then its body (gRPC over HTTP/2,
 * "Length-Prefixed-Message").
 *
 * The buffer grows as bytes arrive, instead of being allocated from the announced length. A peer therefore cannot
 * reserve memory by announcing a large message.
 */
import { allocate } from "../wire/allocate.ts";
import { uint32At } from "./http2/frames.ts";

/** The prefix consists of a flag byte (1 if the message is compressed) and the four-byte message length. */
export const PREFIX_BYTES = 5;
const MIN_CAPACITY = 1_024;
/** The buffer grows to this multiple of the bytes received. A larger factor means less copying. */
const GROWTH_FACTOR = 8;

export class PartialMessage {
  readonly #prefix: Uint8Array<ArrayBuffer> = new Uint8Array(PREFIX_BYTES);
  #prefixBytes = 0;
  #body: Uint8Array = new Uint8Array(0);
  #bodyBytes = 0;

  get hasPrefix(): boolean {
    return this.#prefixBytes === PREFIX_BYTES;
  }

  get flag(): number {
    return this.#prefix[0] ?? 0;
  }

  /** The length of the message. Valid once the prefix is complete. */
  get length(): number {
    return uint32At(this.#prefix, 1);
  }

  /** The number of body bytes that have not arrived yet. */
  get missing(): number {
    return this.length - this.#bodyBytes;
  }

  /** The allocated size of the buffer, in bytes. */
  get capacity(): number {
    return this.#body.length;
  }

  /** The message body. Valid once `missing` is 0. */
  get message(): Uint8Array {
    return this.#body;
  }

  /** Consumes the bytes that belong to the prefix, and returns the offset after them. */
  readPrefix(bytes: Uint8Array, from: number, to: number): number {
    let at = from;
    while (at < to && this.#prefixBytes < PREFIX_BYTES) this.#prefix[this.#prefixBytes++] = bytes[at++] ?? 0;
    return at;
  }

  /** Consumes the bytes that belong to the body, and returns the offset after them. */
  readBody(bytes: Uint8Array, from: number, to: number): number {
    const taken = Math.min(to - from, this.missing);
    const neededBytes = this.#bodyBytes + taken;
    if (neededBytes > this.#body.length) {
      const capacity = Math.min(this.length, Math.max(MIN_CAPACITY, GROWTH_FACTOR * neededBytes));
      const body = allocate(capacity);
      body.set(this.#body.subarray(0, this.#bodyBytes));
      this.#body = body;
    }
    this.#body.set(bytes.subarray(from, from + taken), this.#bodyBytes);
    this.#bodyBytes = neededBytes;
    return from + taken;
  }
}
