/** Running estimates of the heap that a store's records take. Like `heap-size.ts`, they never affect a command's result. */
import { heapAdjustment, keyHeapBytes, versionHeapBytes } from "./heap-size.ts";
import type { KeyRecord } from "./record.ts";

export class HeapUsage {
  /** The newest versions of live keys. */
  live = 0;
  /** All records that the tree reaches, including compacted ones that have not been swept. */
  reachable = 0;
  /** The sum of `heapAdjustment` over their values. */
  adjustment = 0;
  /** The swept tombstones of the compacted revision. The history keeps them until the next compaction. */
  floor = 0;

  changed({ key, value, deleted, older }: KeyRecord): void {
    const keyBytes = keyHeapBytes(key);
    const bytes = versionHeapBytes(value);
    this.reachable += older === null ? keyBytes + bytes : bytes;
    this.adjustment += heapAdjustment(value.length);
    if (!deleted) this.live += keyBytes + bytes;
    if (older !== null && !older.deleted) this.live -= keyBytes + versionHeapBytes(older.value);
  }

  /** Counts a version that is not its key's newest (`sign` 1), or stops counting it (-1). */
  olderVersion({ value }: KeyRecord, sign: 1 | -1): void {
    this.reachable += sign * versionHeapBytes(value);
    this.adjustment += sign * heapAdjustment(value.length);
  }
}

export function tombstoneHeapBytes({ key }: KeyRecord): number {
  return keyHeapBytes(key) + versionHeapBytes("");
}
