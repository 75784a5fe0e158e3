/**
 * Compacts history before it exhausts this member's memory, unless a history budget or retention was configured. A
 * follower sends a request to the leader, whose own configuration can refuse it. Leaders of 0.6 and earlier do not
 * respond.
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
  /** If true, the member warns as its memory fills, and refuses new data while it leads and its memory is full. */
  readonly limitsData?: boolean;
}

const RETRY_MS = 100;
const WARNING_INTERVAL_MS = 60_000;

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
    if (keyspace.heapBytes <= heapBytes && liveBytes + historyBytes <= totalBytes) return;
    if (this.#requestedRevision > keyspace.compactRevision && now < this.#retryAt) return;
    const revision = keyspace.compactionTarget(minHistoryBytes, historyBytes / 2) ?? this.#pastDeletions(keyspace);
    if (revision === null) return;
    this.#requestedRevision = revision;
    this.#retryAt = now + RETRY_MS;
    if (mayCompact) this.#compact(revision);

    if (now < this.#warnAt) return;
    this.#warnAt = now + WARNING_INTERVAL_MS;
    const action = mayCompact
      ? `so it requests an early compaction to revision ${revision}`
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
