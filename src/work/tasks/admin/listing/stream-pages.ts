/**
 * Bounds the memory of an open task's stream readers. The store limits a read by its keys and not by its bytes, so a
 * page can be far larger than estimated. A client therefore reads few pages at once, and discards the excess.
 */

import type { Store } from "../../../../client/connection/store.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";

const PAGE_ENTRIES = 256;
export const PAGE_BYTES: number = 128 << 10;
const CONCURRENT_READS = 4;

/** For each concurrent read of a client, the end of the last one that is queued behind it. */
const queuesByStore = new WeakMap<Store, Promise<void>[]>();

/** Returns how many entries fill a page, given a sample of them. */
export function entriesPerPage(entries: number, bytes: number): number {
  return Math.min(PAGE_ENTRIES, Math.max(1, Math.floor((PAGE_BYTES * entries) / Math.max(1, bytes))));
}

/** Returns the entries that start within a page, and how many to read next. */
export function trimPage(all: readonly ByteString[]): { readonly entries: ByteString[]; readonly nextCount: number } {
  const entries: ByteString[] = [];
  let bytes = 0;
  for (const entry of all) {
    if (bytes < PAGE_BYTES) entries.push(entry);
    bytes += entry.length;
  }
  return { entries, nextCount: entriesPerPage(all.length, bytes) };
}

export function queuePageRead<T>(store: Store, read: () => Promise<T>): Promise<T> {
  const queues = queuesByStore.get(store) ?? [];
  queuesByStore.set(store, queues);
  const reading = Promise.resolve(queues.length < CONCURRENT_READS ? undefined : queues.shift()).then(read);
  queues.push(Promise.allSettled([reading]).then(() => undefined));
  return reading;
}
