/** Estimates how V8 stores values. The estimate is local to a member, and must never affect the result of a command. */

/** The usable size of a heap page. A string of more than half of it gets a page of its own size. */
const PAGE_BYTES = 256 * 1024 - 64;
const STRING_HEADER_BYTES = 16;
/** Smaller values fill a page almost completely. */
const MIN_PADDED_BYTES = 4096;
/** Node keeps strings of this size and above outside the heap. */
const MIN_EXTERNAL_BYTES = 0xfbee9;

/**
 * Returns the heap space of a value minus its length. It is positive if such values leave part of each page unused, as
 * when only two of 90 kB fit, and negative if the value is outside the heap.
 */
export function heapAdjustment(length: number): number {
  if (length < MIN_PADDED_BYTES) return 0;
  if (length >= MIN_EXTERNAL_BYTES) return -length;
  const perPage = Math.floor(PAGE_BYTES / (length + STRING_HEADER_BYTES));
  return perPage < 2 ? 0 : Math.floor(PAGE_BYTES / perPage) - length;
}

/** A record (96 bytes), and its slot in the history. */
const RECORD_BYTES = 106;
/** A key's share of the tree: about 21 bytes if keys are appended, and 37 if they arrive in random order. */
const TREE_BYTES = 32;
/** The most by which the heap space of a key exceeds what the quota counts, apart from `heapAdjustment`. */
export const UNCOUNTED_KEY_BYTES = 56;
/** The heap that deleting a key needs: a tombstone, and briefly a slot in the list of deleted keys and a watch event. */
export const DELETION_BYTES = 176;
/** A key's entry in its lease's set, and the reserve for its deletion, because the end of a lease cannot be refused. */
export const LEASED_KEY_BYTES: number = 40 + DELETION_BYTES;

/** Returns the heap space of one version of a key, without the key, which all versions share. */
export function versionHeapBytes(value: string): number {
  return RECORD_BYTES + stringBytes(value.length);
}

export function keyHeapBytes(key: string): number {
  return TREE_BYTES + stringBytes(key.length);
}

function stringBytes(length: number): number {
  // V8 shares the empty string and those of one character.
  return length < 2 ? 0 : STRING_HEADER_BYTES + ((length + 7) & ~7) + heapAdjustment(length);
}
