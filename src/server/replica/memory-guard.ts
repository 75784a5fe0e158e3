/**
 * Compacts history before it exhausts this member's memory, unless the configuration forbids that. A
 * follower sends a request to the leader, whose own configuration can refuse it.
 */
import type { Logger } from "../../environment.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";

/** The sizes of live data plus history at which a member is about to run out of memory. */
export interface MemoryCeiling {
  /** Compared with `Keyspace.heapBytes`. */
  readonly heapBytes: number;
  /** Includes the values outside the heap. */
  readonly totalBytes: number;
  /** History up to this size stays, because compacting it would free little and cancel watches that barely lag. */
  readonly minHistoryBytes: number;
}

export interface MemoryGuardOptions extends MemoryCeiling {
  /** If false, the member only warns. */
  readonly mayCompact: boolean;
  /** If true, the leader compacts history that would make it refuse a deletion. Default: `mayCompact`. */
  readonly mayCompactForDeletions?: boolean;
  /** If true, the member warns as its memory fills, and refuses new data while it leads and its memory is full. */
  readonly limitsData?: boolean;
}

const RETRY_MS = 100;
export const WARNING_INTERVAL_MS = 60_000;
/** An early compaction keeps this fraction of the history that fits, so that the heap does not stay at its ceiling. */
const KEPT_SHARE = 3 / 4;

/** Returns the revision of a compaction that frees about `excessBytes` and some headroom, or null without history. */
export function revisionFreeing(keyspace: Keyspace, excessBytes: number): number | null {
  const { historyBytes } = keyspace;
  // The estimates of heap and history differ, so a large excess is removed in several steps.
  return keyspace.compactionTarget(
    0,
    Math.floor(Math.max(historyBytes / 2, (historyBytes - excessBytes) * KEPT_SHARE)),
  );
}

export class MemoryGuard {
  readonly #options: MemoryGuardOptions;
  readonly #compact: (revision: number) => void;
  readonly #logger: Logger;
  #requestedRevision = -1;
  #retryAt = 0;
  #warnAt = 0;

  constructor(options: MemoryGuardOptions, compact: (revision: number) => void, logger: Logger) {
    this.#options = options;
    this.#compact = compact;
    this.#logger = logger;
  }

  tick(now: number, keyspace: Keyspace): void {
    const { heapBytes, totalBytes, minHistoryBytes, mayCompact } = this.#options;
    const { liveBytes, historyBytes } = keyspace;
    const excessBytes = Math.max(keyspace.heapBytes - heapBytes, liveBytes + historyBytes - totalBytes);
    if (excessBytes <= 0) return;
    if (this.#requestedRevision > keyspace.compactRevision && now < this.#retryAt) return;
    const revision =
      historyBytes > minHistoryBytes ? revisionFreeing(keyspace, excessBytes) : this.#pastDeletions(keyspace);
    if (revision === null) return;
    this.#requestedRevision = revision;
    this.#retryAt = now + RETRY_MS;
    if (mayCompact) this.#compact(revision);

    if (now < this.#warnAt) return;
    this.#warnAt = now + WARNING_INTERVAL_MS;
    const action = mayCompact
      ? `so it requests an early compaction to revision ${revision}, whatever the history budget or retention`
      : "and the configured history budget or retention keeps them";
    this.#logger.warn(
      { liveBytes, historyBytes },
      `${historyBytes} bytes of history and ${liveBytes} of live data nearly fill this member's memory, ${action}: ` +
        "raise its memory or heap limit, or start all members with a lower --history-budget-bytes",
    );
  }

  /** Returns the revision that frees a large deletion at the compacted revision, or null if there is none. */
  #pastDeletions({ floorHeapBytes, historyBytes, compactRevision, revision }: Keyspace): number | null {
    const isLarge = floorHeapBytes + historyBytes > this.#options.minHistoryBytes;
    return isLarge && compactRevision < revision ? compactRevision + 1 : null;
  }
}
