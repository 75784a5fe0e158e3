/** The records that a client has last written or read, which let a call skip its read. An absence is never cached. */
import type { ByteString } from "../../shared/wire/kv.ts";
import type { Stored } from "./snapshot.ts";

export const MAX_CACHED_BYTES: number = 32 * 1024 * 1024;
/** An estimate for the entry's objects. */
const ENTRY_BYTES = 300;
/** Entries are evicted in bulk, because each search for the oldest passes the slots of those removed before. */
const BYTES_AFTER_EVICTION = 0.9 * MAX_CACHED_BYTES;

export interface Cached extends Stored {
  /** The cluster generation to which the revision belongs. */
  readonly generation: number;
  /** Whether another client had changed the record, so that a read is probably cheaper than a failed write. */
  readonly isShared: boolean;
}

export class RecordCache {
  /** The least recently used is first. */
  readonly #entries = new Map<ByteString, Cached>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** Removes an entry, and returns it. */
  take(key: ByteString): Cached | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#entries.delete(key);
    this.#bytes -= sizeOf(key, entry);
    return entry;
  }

  set(key: ByteString, entry: Cached): void {
    this.take(key);
    this.#entries.set(key, entry);
    this.#bytes += sizeOf(key, entry);
    if (this.#bytes <= MAX_CACHED_BYTES) return;
    for (const oldest of this.#entries.keys()) {
      this.take(oldest);
      if (this.#bytes <= BYTES_AFTER_EVICTION) break;
    }
  }
}

function sizeOf(key: ByteString, { value }: Cached): number {
  return ENTRY_BYTES + key.length + value.length;
}
