/**
 * Decodes and interprets header blocks, and caches the results. A client repeats the same few blocks, which are about a
 * dozen bytes each once its dynamic table is filled. A block that was already decoded with the same table is not
 * decoded again.
 */

import { isError } from "../../../errors.ts";
import { HpackDecoder } from "../hpack/decoder.ts";
import type { Field } from "../hpack/field.ts";
import { ConnectionError } from "./errors.ts";
import { ErrorCode } from "./frames.ts";

/** The size of our dynamic table, in octets. It is the protocol's default, so it need not be advertised. */
const TABLE_BYTES = 4_096;
/** The number of blocks cached per connection. A client uses about one for each method that it calls. */
const CACHE_SIZE = 8;
/** Longer blocks are unlikely to repeat, and are not cached. */
const MAX_CACHED_BLOCK_BYTES = 256;

interface CacheEntry<Head> {
  readonly block: Uint8Array;
  /** The version of the dynamic table with which the block was decoded. */
  readonly version: number;
  readonly head: Head;
}

export class HeaderReader<Head> {
  readonly #decoder: HpackDecoder;
  readonly #interpret: (fields: readonly Field[] | null) => Head;
  readonly #cache: CacheEntry<Head>[] = [];
  /** The slot of the last cache hit. Lookups start there, because the next block is probably the same. */
  #lastHit = 0;
  #oldest = 0;

  /** @param interpret parses the decoded fields. It receives null if the header list exceeds `maxListBytes`. */
  constructor(maxListBytes: number, interpret: (fields: readonly Field[] | null) => Head) {
    this.#decoder = new HpackDecoder(TABLE_BYTES, maxListBytes);
    this.#interpret = interpret;
  }

  /**
   * Returns the interpreted header block, from the cache if possible.
   * @throws ConnectionError if the block cannot be decoded
   */
  read(bytes: Uint8Array, from: number, to: number): Head {
    const cached = this.#findCached(bytes, from, to);
    if (cached !== null) return cached.head;
    const { version } = this.#decoder;
    const head = this.#interpret(this.fields(bytes, from, to));
    // A block that changed the dynamic table is not cached, because it must change the table again the next time.
    if (this.#decoder.version === version && to - from <= MAX_CACHED_BLOCK_BYTES) {
      this.#cache[this.#oldest] = { block: bytes.slice(from, to), version, head };
      this.#lastHit = this.#oldest;
      this.#oldest = (this.#oldest + 1) % CACHE_SIZE;
    }
    return head;
  }

  /**
   * Decodes a block without caching. Returns null if the header list exceeds the limit.
   * @throws ConnectionError if the block cannot be decoded
   */
  fields(bytes: Uint8Array, from: number, to: number): Field[] | null {
    try {
      return this.#decoder.decode(bytes, from, to);
    } catch (error) {
      const reason = isError(error) ? error.message : String(error);
      throw new ConnectionError(ErrorCode.compressionError, `a header block cannot be read: ${reason}`);
    }
  }

  #findCached(bytes: Uint8Array, from: number, to: number): CacheEntry<Head> | null {
    const { version } = this.#decoder;
    const cache = this.#cache;
    for (let n = 0, slot = this.#lastHit; n < cache.length; n++) {
      const candidate = cache[slot];
      if (candidate?.version === version && equalsBlock(candidate.block, bytes, from, to)) {
        this.#lastHit = slot;
        return candidate;
      }
      slot = slot + 1 === cache.length ? 0 : slot + 1;
    }
    return null;
  }
}

function equalsBlock(block: Uint8Array, bytes: Uint8Array, from: number, to: number): boolean {
  if (block.length !== to - from) return false;
  for (let n = 0; n < block.length; n++) if (block[n] !== bytes[from + n]) return false;
  return true;
}
