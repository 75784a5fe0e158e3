/**
 * Returns unused heap memory to the system when a member becomes idle after it has started or grown. V8's own memory
 * reducer waits for eight seconds or longer.
 *
 * Also limits the garbage in a small heap under a steady load. V8 lets the heap grow to as much as four times its live
 * size before it collects.
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { GrowthPolicy } from "./heap-growth.ts";

const MIB = 1024 * 1024;
const CHECK_INTERVAL_MS = 500;
const IDLE_UTILIZATION = 0.1;
const IDLE_CHECKS = 2;
/**
 * The factor by which the heap must grow before the next collection, so that a member with bursts of traffic does not
 * collect after each burst.
 */
const GROWTH = 1.5;
/**
 * The idle collector skips heaps larger than this, because the pause would be longer and the young generation is only a
 * small part of such a heap.
 */
const MAX_HEAP_BYTES = 128 * MIB;
const MIN_HEAP_BYTES = 48 * MIB;
/** The number of collections in one round. The first finds the sparse pages, and the second compacts them. */
const PASSES = 2;
/**
 * The size of the allocation that triggers a collection: V8 starts one when external memory grows by 64 MiB. The
 * allocated pages are never touched.
 */
const TRIGGER_BYTES = 80 * MIB;

/** A heap of up to `MAX_GARBAGE_HEAP_BYTES` is collected after it has grown by this much. */
const GARBAGE_BYTES = 16 * MIB;
const MAX_GARBAGE_HEAP_BYTES = 192 * MIB;
/** The minimum number of checks between such collections, which keeps their share of the CPU time below 1%. */
const GARBAGE_CHECKS = 40;

/** Decides at each check whether to collect. */
export class IdlePolicy {
  #idleChecks = 0;
  #passes = 0;
  /**
   * The heap size that triggers the next collection. Initially 0, because loading the code leaves several MiB of
   * garbage.
   */
  #minHeapBytes = 0;

  /** @param utilization the event loop's utilization since the last check, from 0 to 1 */
  shouldCollect(utilization: number, heapBytes: number): boolean {
    this.#idleChecks = utilization < IDLE_UTILIZATION ? this.#idleChecks + 1 : 0;
    if (this.#idleChecks < IDLE_CHECKS || heapBytes > MAX_HEAP_BYTES) return false;
    if (heapBytes >= this.#minHeapBytes) this.#passes = PASSES;
    if (this.#passes === 0) return false;
    this.#passes--;
    this.#minHeapBytes = Math.max(MIN_HEAP_BYTES, GROWTH * heapBytes);
    this.#idleChecks = 0;
    return true;
  }
}

/** Decides at each check whether a heap has grown enough to collect it, whatever the load. */
export class GarbagePolicy {
  #checks = 0;
  /** The lowest heap usage since the last collection, including those that V8 started. */
  #lowestBytes: number = Number.POSITIVE_INFINITY;
  #lastBytes = 0;

  shouldCollect(usedBytes: number): boolean {
    const wasCollected = usedBytes < this.#lastBytes - GARBAGE_BYTES;
    this.#lastBytes = usedBytes;
    this.#checks = wasCollected ? 0 : this.#checks + 1;
    this.#lowestBytes = wasCollected ? usedBytes : Math.min(this.#lowestBytes, usedBytes);
    if (this.#checks < GARBAGE_CHECKS || usedBytes > MAX_GARBAGE_HEAP_BYTES) return false;
    if (usedBytes < this.#lowestBytes + GARBAGE_BYTES) return false;
    this.#checks = 0;
    this.#lowestBytes = usedBytes;
    return true;
  }
}

/** Starts the periodic check. V8's flags are global, so use it only in a process dedicated to the member. */
export function collectWhenIdle(): void {
  const policy = new IdlePolicy();
  const garbage = new GarbagePolicy();
  const growth = new GrowthPolicy();
  let last = performance.eventLoopUtilization();
  setInterval(() => {
    const { utilization } = performance.eventLoopUtilization(last);
    last = performance.eventLoopUtilization();
    const heap = getHeapStatistics();
    const percent = growth.nextPercent(heap.used_heap_size);
    if (percent !== null) setFlagsFromString(`--heap-growing-percent=${percent}`);
    if (policy.shouldCollect(utilization, heap.total_physical_size)) startShrinkingCollection();
    else if (garbage.shouldCollect(heap.used_heap_size)) startCollection();
  }, CHECK_INTERVAL_MS).unref();
}

/**
 * Starts an incremental collection, for which Node has no API. `gc()` would block the event loop for the whole marking
 * phase.
 */
function startCollection(): void {
  try {
    Buffer.allocUnsafeSlow(TRIGGER_BYTES);
  } catch {
    // The allocation can fail if the address space is limited. V8 has then already run a collection.
  }
}

function startShrinkingCollection(): void {
  setFlagsFromString("--optimize-for-size");
  startCollection();
  setFlagsFromString("--no-optimize-for-size");
}
