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
