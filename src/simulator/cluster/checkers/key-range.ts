/** Helpers for the key ranges in etcd requests. */
import type { ByteString } from "../../../shared/wire/kv.ts";

/**
 * A range of keys. An empty `rangeEnd` selects only `key`, and "\0" selects all keys from `key` onwards. Any other
 * value is an exclusive upper bound.
 */
export interface KeyRange {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
}

const NO_END = "\0";

export function isInRange(key: ByteString, range: KeyRange): boolean {
  if (range.rangeEnd === "") return key === range.key;
  return key >= range.key && (range.rangeEnd === NO_END || key < range.rangeEnd);
}

/** Returns the index of the first of the sorted `keys` that is not less than `key`. */
export function lowerBound(keys: readonly ByteString[], key: ByteString): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] as ByteString) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
