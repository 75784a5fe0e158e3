/**
 * Fits a member into its memory limits. Local buffers are always scaled down to fit. A configured quota is
 * left unchanged, because clients must see the same results whichever member leads. `start()` and `quorate
 * dev` scale down the default quota and history budget. Other members keep the defaults, and at their memory ceiling
 * they compact early and refuse new data.
 */

import type { MemoryLimits } from "../../shared/node/memory-limit.ts";
import type { MemoryCeiling, MemoryGuardOptions } from "../replica/memory-guard.ts";
import { RECORD_OVERHEAD_BYTES } from "../state-machine/record.ts";
import type { MemberOptions } from "./member-options.ts";
import { defaultTuning, type MemberTuning } from "./member-tuning.ts";

const MIB = 1024 ** 2;
export const DEFAULT_QUOTA_BYTES: number = 2048 * MIB;
export const DEFAULT_HISTORY_BUDGET_BYTES: number = 256 * MIB;
/** Memory per stored byte, including the garbage collector's headroom and snapshots. */
const MEMORY_PER_BYTE = 3;
/** The memory that a busy member needs without any data. */
const BASE_BYTES = 192 * MIB;
/**
 * The heap that a busy member needs without any data (18 MiB measured), plus the writes that are applied before a
 * compaction takes effect.
 */
const BASE_HEAP_BYTES = 32 * MIB;
/**
 * The fraction of the heap that stored data may use. The rest is headroom: snapshots retain extra data, and V8 can
 * abort if over 80% of the heap stays in use.
 */
const HEAP_SHARE = 2 / 3;
const MIN_CAPACITY_BYTES = 5 * MIB;
const HISTORY_SHARE = 1 / 5;
/** Measured: a member aborts when its data is within 20 MiB of the heap limit, or 27 MiB if it runs from the sources. */
const CEILING_MARGIN_BYTES = 36 * MIB;
/** The fraction of a large heap that is kept free for the garbage collector and for writes in flight. */
const MIN_FREE_HEAP_SHARE = 1 / 10;
const MIN_HISTORY_BYTES = 4 * MIB;
const BUFFERS = [
  "snapshotLogBytes",
  "deferredLogBytes",
  "catchUpBytes",
  "maxInflightBytes",
  "maxUncommittedBytes",
  "maxPendingBytes",
] as const;

type DataLimits = Pick<MemberOptions, "quotaBackendBytes" | "historyBudgetBytes">;

/** Returns how many bytes of live data and history fit within the limits, but at least `MIN_CAPACITY_BYTES`. */
export function capacityOf({ total, heap }: MemoryLimits): number {
  const inTotal = (total - BASE_BYTES) / MEMORY_PER_BYTE;
  return Math.max(MIN_CAPACITY_BYTES, Math.min(inTotal, (heap - BASE_HEAP_BYTES) * HEAP_SHARE));
}

/** Fills in the default for a missing quota or history budget, reduced if necessary to fit the memory limits. */
export function fitDataLimits(given: DataLimits, memory: MemoryLimits): Required<DataLimits> {
  const capacity = capacityOf(memory);
  const history = Math.min(DEFAULT_HISTORY_BUDGET_BYTES, Math.floor(capacity * HISTORY_SHARE));
  return {
    quotaBackendBytes: given.quotaBackendBytes || Math.min(DEFAULT_QUOTA_BYTES, Math.floor(capacity - history)),
    historyBudgetBytes: given.historyBudgetBytes ?? history,
  };
}

/**
 * Returns the bytes to reserve per key if the default quota was reduced to fit the memory limits, and 0 otherwise. The
 * reserve is needed because deleting keys, which is the remedy for a full quota, first allocates a tombstone for each
 * key.
 */
export function keyReserveBytes(given: DataLimits, memory: MemoryLimits): number {
  const isFitted = !given.quotaBackendBytes && fitDataLimits(given, memory).quotaBackendBytes < DEFAULT_QUOTA_BYTES;
  return isFitted ? RECORD_OVERHEAD_BYTES : 0;
}

/** Adapts the tuning to the memory limits of a real process. */
export function fitTuning(
  tuning: Partial<MemberTuning>,
  { total, heap }: MemoryLimits,
  maxRequestBytes?: number,
): Partial<MemberTuning> {
  return {
    // A small heap needs small buffers too, because buffered entries move into the heap when they are applied.
    ...withinMemory(tuning, Math.min(total, 2 * heap), maxRequestBytes),
    maxStateBytes: Math.max(MIN_CAPACITY_BYTES, (heap - BASE_HEAP_BYTES) * HEAP_SHARE),
    memoryCeiling: memoryCeiling({ total, heap }),
  };
}

/** Unlike `capacityOf`, leaves only the headroom that the member needs to survive, so that history that fits is kept. */
function memoryCeiling({ total, heap }: MemoryLimits): MemoryCeiling {
  return {
    heapBytes: heap - Math.max(CEILING_MARGIN_BYTES, heap * MIN_FREE_HEAP_SHARE),
    totalBytes: Math.max(total - BASE_BYTES, total / 4),
    minHistoryBytes: MIN_HISTORY_BYTES,
  };
}

/**
 * Allows early compaction unless the budget or the retention is set to 0. A configured quota replaces the memory limit on
 * data. History then stops no writes, so if it is configured too, it is compacted only for a deletion that needs that.
 */
export function memoryGuardOptions(
  options: DataLimits & Pick<MemberOptions, "autoCompaction"> & { readonly hasZeroRetention?: boolean },
  { memoryCeiling: ceiling, hasFittedQuota = false }: Partial<MemberTuning>,
): MemoryGuardOptions | null {
  if (ceiling === undefined) return null;
  const { quotaBackendBytes, historyBudgetBytes, autoCompaction, hasZeroRetention = false } = options;
  const keepsEverything = historyBudgetBytes === 0 || hasZeroRetention;
  const hasDefaultHistory = historyBudgetBytes === undefined && (autoCompaction?.mode ?? "off") === "off";
  const limitsData = !quotaBackendBytes;
  const mayCompact = !keepsEverything && (limitsData || hasFittedQuota || hasDefaultHistory);
  return { ...ceiling, mayCompact, mayCompactForDeletions: !keepsEverything, limitsData };
}

/** Caps each buffer at 1/16 of the limit. The cap is at least 8 MiB, and at least four times `maxRequestBytes`. */
export function withinMemory(
  tuning: Partial<MemberTuning>,
  limitBytes: number,
  maxRequestBytes = 0,
): Partial<MemberTuning> {
  const cap = Math.max(Math.floor(limitBytes / 16), 8 * MIB, 4 * maxRequestBytes);
  const capped = { ...tuning };
  for (const name of BUFFERS) capped[name] = Math.min(cap, tuning[name] ?? defaultTuning[name]);
  return capped;
}

/** Returns a warning if the member could run out of memory before it reaches its quota. */
export function memoryWarning(options: DataLimits, limitBytes: number): string | null {
  const quota = options.quotaBackendBytes || DEFAULT_QUOTA_BYTES;
  const history = options.historyBudgetBytes ?? DEFAULT_HISTORY_BUDGET_BYTES;
  const needed = quota > 0 && history > 0 ? BASE_BYTES + MEMORY_PER_BYTE * (quota + history) : Number.POSITIVE_INFINITY;
  if (needed <= limitBytes) return null;
  const part = Math.floor((limitBytes - BASE_BYTES) / MEMORY_PER_BYTE / 4 / MIB) * MIB;
  const need = Number.isFinite(needed) ? `need about ${Math.ceil(needed / MIB)} MiB when full` : "are unbounded";
  const flags = `--quota-backend-bytes=${3 * part} --history-budget-bytes=${part}`;
  const remedy = part > 0 ? `raise the limit, or start all members with ${flags}` : "raise the limit";
  return `the cgroup memory limit is ${Math.floor(limitBytes / MIB)} MiB, but live data and history ${need}: ${remedy}`;
}
