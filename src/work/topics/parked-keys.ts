/**
 * The keys whose messages a partition's consumer has removed from memory, so that it can read past them. For each key it
 * keeps only a range of offsets, whatever the size of the backlog, and reads that range again when the key can continue.
 * Nothing of this is stored: the position stays before the range, so the next owner reads the messages as usual.
 */
import type { ByteString } from "../../shared/wire/kv.ts";

export interface ParkedKey {
  /** See `Entry.orderKey`. */
  readonly orderKey: string;
  /** The key's unfinished messages after this offset, up to and including `last`, are not in memory. */
  after: ByteString;
  last: ByteString;
  /** When the first of them may be delivered, by `store.clock.now()`. */
  notBefore: number;
  /** The number of messages that have been read again. */
  restored: number;
}

const MAX_BYTES = 4 * 1_024 * 1_024;
/** Approximate heap cost of a `ParkedKey`, without the text of the key. */
const OVERHEAD_BYTES = 256;

export class ParkedKeys {
  readonly #keys = new Map<string, ParkedKey>();
  #bytes = 0;

  get size(): number {
    return this.#keys.size;
  }

  get isFull(): boolean {
    return this.#bytes >= MAX_BYTES;
  }

  get(orderKey: string): ParkedKey | undefined {
    return this.#keys.get(orderKey);
  }

  /** Returns the keys, starting with the one that has waited longest to be read again. */
  values(): Iterable<ParkedKey> {
    return this.#keys.values();
  }

  /** Returns the key with the earliest parked message. */
  oldest(): ParkedKey | undefined {
    let oldest: ParkedKey | undefined;
    for (const key of this.#keys.values()) if (oldest === undefined || key.after < oldest.after) oldest = key;
    return oldest;
  }

  /** Parks messages that precede the key's parked ones, if it has any. Returns false if there is no capacity. */
  park(orderKey: string, after: ByteString, last: ByteString, notBefore: number): boolean {
    const known = this.#keys.get(orderKey);
    if (known !== undefined) Object.assign(known, { after, notBefore });
    else if (this.isFull) return false;
    else {
      this.#keys.set(orderKey, { orderKey, after, last, notBefore, restored: 0 });
      this.#bytes += bytesOf(orderKey);
    }
    return true;
  }

  /** Records that the key's messages up to `offset` have been read again. */
  advance(key: ParkedKey, offset: ByteString): void {
    key.after = offset;
    this.#keys.delete(key.orderKey);
    if (key.last > offset) this.#keys.set(key.orderKey, key);
    else this.#bytes -= bytesOf(key.orderKey);
  }
}

function bytesOf(orderKey: string): number {
  return OVERHEAD_BYTES + 2 * orderKey.length;
}
