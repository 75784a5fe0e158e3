/** Shows a branch its own writes, which are buffered until the commit. */

import { isWithin } from "../../client/kv/key-range.ts";
import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import type { BufferedWrite } from "./layout.ts";

/**
 * Returns the key-value pair that a buffered write will produce, or null for a delete. Its revisions are 0 until the
 * commit.
 */
export function kvOf(key: ByteString, write: BufferedWrite): KeyValue | null {
  if (write === null) return null;
  return { key, value: write.value, lease: write.lease, createRevision: 0, modRevision: 0, version: 0 };
}

/** Returns the keys that were read from a range, in key order, as they will be after the writes. */
export function withWrites(
  range: KeyRange,
  kvs: readonly KeyValue[],
  writes: ReadonlyMap<ByteString, BufferedWrite>,
): readonly KeyValue[] {
  const found = new Map(kvs.map((kv) => [kv.key, kv]));
  for (const [key, write] of writes) {
    if (!isWithin(range, key)) continue;
    const kv = kvOf(key, write);
    if (kv === null) found.delete(key);
    else found.set(key, kv);
  }
  return [...found.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
}
