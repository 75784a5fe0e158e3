/**
 * Makes of header blocks what they mean. A client asks again and again with the same few blocks, a dozen bytes each once
 * its table is filled: a block that was read before, with the same table, is not read again.
 */

import { isError } from "../../../errors.ts";
import { HpackDecoder } from "../hpack/decoder.ts";
import type { Field } from "../hpack/field.ts";
import { ConnectionError } from "./errors.ts";
import { ErrorCode } from "./frames.ts";

/** Octets of our dynamic table: what every endpoint begins with, so that clients need not be told. */
const TABLE_BYTES = 4_096;
/** Blocks remembered of one connection; clients have about one for each method that they call. */
const CACHE_SIZE = 8;
/** Longer ones are none that come again and again. */
const MAX_CACHED_BLOCK_BYTES = 256;

interface CacheEntry<Head> {
  readonly block: Uint8Array;
  /** Of the table that it was read with. */
  readonly version: number;
  readonly head: Head;
}

export class HeaderReader<Head> {
  readonly #decoder: HpackDecoder;
  readonly #interpret: (fields: readonly Field[] | null) => Head;
  readonly #cache: CacheEntry<Head>[] = [];
  /** Where the last block was found: the next one is likely the same. */
  #lastHit = 0;
  #oldest = 0;

  /** @param interpret is given null for a list of fields above `maxListBytes` */
  constructor(maxListBytes: number, interpret: (fields: readonly Field[] | null) => Head) {
    this.#decoder = new HpackDecoder(TABLE_BYTES, maxListBytes);
    this.#interpret = interpret;
  }

  /** What a request's block means. @throws ConnectionError if it cannot be read */
  read(bytes: Uint8Array, from: number, to: number): Head {
    const cached = this.#findCached(bytes, from, to);
    if (cached !== null) return cached.head;
    const { version } = this.#decoder;
    const head = this.#interpret(this.fields(bytes, from, to));
    // One that changed the table does not mean the same the next time.
    if (this.#decoder.version === version && to - from <= MAX_CACHED_BLOCK_BYTES) {
      this.#cache[this.#oldest] = { block: bytes.slice(from, to), version, head };
      this.#lastHit = this.#oldest;
      this.#oldest = (this.#oldest + 1) % CACHE_SIZE;
    }
    return head;
  }

  /** The fields of a block, null above the limit. @throws ConnectionError if it cannot be read */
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
