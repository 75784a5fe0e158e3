/**
 * The limits that follow from a member's memory ceiling, from the lowest:
 *
 *     live data limit   new data is refused; leaves space for the history that is never compacted early
 *     ceiling           history is compacted early, or new data is refused if all history must be kept
 *     deletion limit    deletions wait for a compaction, and are refused if that cannot free enough
 */
import type { Logger } from "../../environment.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { MemoryCeiling, MemoryGuardOptions } from "./memory-guard.ts";

/** The fraction of a large ceiling by which deletions may exceed it. */
const DELETION_SHARE = 1 / 50;
/** Each of these fractions is reported once, and again after usage has fallen `HYSTERESIS` below it. */
const WARNING_LEVELS: readonly number[] = [0.7, 0.9, 1];
const HYSTERESIS = 0.1;

/** The ceiling of a very small heap is raised, so that the member accepts some data. */
function heapCeiling({ heapBytes, minHistoryBytes }: MemoryCeiling): number {
  return Math.max(heapBytes, 2 * minHistoryBytes);
}

export function deletionLimit(options: MemoryCeiling): number {
  const ceiling = heapCeiling(options);
  return ceiling + Math.max(options.minHistoryBytes, ceiling * DELETION_SHARE);
}

/** Returns how many bytes can be added before the data takes `share` of a limit at which new data is refused. */
export function freeBytes(options: MemoryGuardOptions, keyspace: Keyspace, share = 1): number {
  const ceiling = heapCeiling(options);
  const forLiveData = Math.min(
    share * (ceiling - options.minHistoryBytes) - keyspace.liveHeapBytes,
    share * options.totalBytes - keyspace.liveBytes,
  );
  return options.mayCompact ? forLiveData : Math.min(forLiveData, share * ceiling - keyspace.heapBytes);
}

interface StoreLimits {
  readonly quotaBytes: number;
  readonly keyReserveBytes?: number;
  /** 0 means no limit. */
  readonly historyBudgetBytes?: number;
}

/**
 * Returns the size of live data at which writes would be refused, if the store grew without changing its composition. It
 * is the quota unless memory sets a lower limit. Live data divided by it is the fraction of the store that is in use.
 */
export function storageLimit(
  { quotaBytes, keyReserveBytes = 0, historyBudgetBytes = 0 }: StoreLimits,
  memory: MemoryGuardOptions | null,
  keyspace: Keyspace,
): number {
  const { liveBytes, keyCount } = keyspace;
  const scaled = (limit: number, used: number): number =>
    used === liveBytes || liveBytes === 0 ? limit : Math.max(1, (limit * liveBytes) / used);
  const limits = [scaled(quotaBytes, liveBytes + keyCount * keyReserveBytes)];
  if (memory?.limitsData === true) {
    const ceiling = heapCeiling(memory);
    limits.push(memory.totalBytes, scaled(ceiling - memory.minHistoryBytes, keyspace.liveHeapBytes));
    if (!memory.mayCompact) {
      // History that stops at its budget takes a part of the memory. Any other grows with the store.
      const historyHeapBytes = keyspace.heapBytes - keyspace.liveHeapBytes;
      const stopsAtBudget =
        historyBudgetBytes > 0 && historyHeapBytes * historyBudgetBytes < ceiling * keyspace.historyBytes;
      limits.push(
        stopsAtBudget
          ? scaled(Math.max(1, ceiling - historyHeapBytes), keyspace.liveHeapBytes)
          : scaled(ceiling, keyspace.heapBytes),
      );
    }
  }
  return Math.floor(Math.min(...limits));
}

export function memoryAdvice({ mayCompact }: MemoryGuardOptions): string {
  return `delete keys${mayCompact ? "" : " and compact the history"}, or raise the memory or heap limit of every member`;
}

/** Warns as data fills this member's memory, whether or not it leads. */
export class MemoryWarnings {
  readonly #options: MemoryGuardOptions;
  readonly #logger: Logger;
  #reported = 0;

  constructor(options: MemoryGuardOptions, logger: Logger) {
    this.#options = options;
    this.#logger = logger;
  }

  tick(keyspace: Keyspace): void {
    const options = this.#options;
    const level = WARNING_LEVELS.findLast((share) => freeBytes(options, keyspace, share) <= 0) ?? 0;
    if (level <= this.#reported) {
      if (freeBytes(options, keyspace, this.#reported - HYSTERESIS) > 0) this.#reported = level;
      return;
    }
    this.#reported = level;
    const { liveBytes, historyBytes } = keyspace;
    this.#logger.warn(
      { liveBytes, historyBytes },
      `data has reached ${Math.round(100 * level)}% of what this member's memory can hold, with ${liveBytes} bytes of live data. ` +
        `At 100%, a leader rejects writes, and a follower with less memory than the leader can abort: ${memoryAdvice(options)}`,
    );
  }
}
