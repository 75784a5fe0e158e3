/**
 * V8 lets a heap that grows slowly grow by only 10% between major collections. It aims at 3% of the main thread's time,
 * and does not count its other threads. With a million keys and steady writes, those collections took up to 14% of a
 * member's CPU time. Such a heap is allowed to grow by a fixed, larger amount.
 */
const MIB = 1024 * 1024;
const GROWING_PERCENT = 50;
/** Smaller heaps are cheap to collect. */
const MIN_HEAP_BYTES = 256 * MIB;
/** The number of checks over which the growth is measured. */
const CHECKS = 10;
/** A heap that grows by more than this fraction in that time is left to V8, which then allows up to 300%. */
const FAST_GROWTH = 1 / 16;

export class GrowthPolicy {
  #checks = 0;
  #startBytes = 0;
  #percent = 0;

  /** Returns the new value of `--heap-growing-percent`, where 0 lets V8 decide, or null if it stays the same. */
  nextPercent(usedBytes: number): number | null {
    if (++this.#checks < CHECKS) return null;
    const growth = (usedBytes - this.#startBytes) / usedBytes;
    this.#checks = 0;
    this.#startBytes = usedBytes;
    const isLarge = usedBytes >= MIN_HEAP_BYTES;
    // A major collection has hidden the growth.
    if (isLarge && growth < -FAST_GROWTH) return null;
    const percent = isLarge && growth <= FAST_GROWTH ? GROWING_PERCENT : 0;
    if (percent === this.#percent) return null;
    this.#percent = percent;
    return percent;
  }
}
