/**
 * Periodic keyspace maintenance on the leader. Compacts history that exceeds its size budget or retention, and clears
 * the NOSPACE alarm once live data is below the quota again, so that writes resume without operator action.
 */
import type { Logger } from "../../environment.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import { clusterCommand } from "../state-machine/command.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { MemoryGuardOptions } from "./memory-guard.ts";
import { freeBytes, memoryAdvice } from "./memory-usage.ts";
import { RevisionSamples } from "./revision-samples.ts";

/** A policy for compacting old revisions automatically, in addition to the history budget. */
export type AutoCompaction =
  | { readonly mode: "off" }
  /** Keep revisions of the last `retentionMs`. */
  | { readonly mode: "periodic"; readonly retentionMs: number }
  /** Keep the last `retention` revisions. */
  | { readonly mode: "revision"; readonly retention: number };

export interface CompactorOptions {
  /** Maximum bytes of old versions to keep. 0 means no limit. */
  readonly historyBudgetBytes: number;
  readonly autoCompaction: AutoCompaction;
  readonly quotaBytes: number;
  /** Bytes counted against the quota for each key, in addition to its size. Default: 0. */
  readonly keyReserveBytes?: number;
  /** Set if memory limits the data too. */
  readonly memory?: MemoryGuardOptions | null;
}

/** The NOSPACE alarm is cleared when live data falls below this fraction of the quota. */
const ALARM_CLEAR_FRACTION = 0.95;
const REVISION_MODE_INTERVAL_MS = 300_000;
const CHECK_INTERVAL_MS = 1_000;

export class Compactor {
  /** Null unless the mode is periodic. Every member records samples, so that elections do not delay compaction. */
  readonly samples: RevisionSamples | null;
  readonly #options: CompactorOptions;
  readonly #propose: (command: Uint8Array) => void;
  readonly #logger: Logger;
  /** True if the warning that the quota is reached has been logged, and the condition has not cleared since. */
  #loggedQuotaReached = false;
  #lastRevisionModeRunAt = Number.NEGATIVE_INFINITY;
  #proposedRevision = -1;
  #dueAt = 0;

  constructor(options: CompactorOptions, propose: (command: Uint8Array) => void, logger: Logger) {
    this.#options = options;
    this.#propose = propose;
    this.#logger = logger;
    const policy = options.autoCompaction;
    this.samples = policy.mode === "periodic" ? new RevisionSamples(policy.retentionMs) : null;
  }

  /**
   * Called on the leader. Checks retention and the quota about once per second, and the history budget on every tick.
   */
  tick(now: number, keyspace: Keyspace): void {
    if (now < this.#dueAt) {
      // Do not wait for the interval, because one second of writes can be many times the budget.
      if (this.#proposedRevision <= keyspace.compactRevision) this.compactTo(this.#targetForBudget(keyspace), keyspace);
      return;
    }
    this.#dueAt = now + CHECK_INTERVAL_MS;
    this.compactTo(
      Math.max(this.#targetForBudget(keyspace), this.#targetForRetention(now, keyspace.revision) ?? -1),
      keyspace,
    );
    this.#checkQuota(keyspace);
  }

  /** Called when this member loses leadership, and with it any compaction that it has proposed. */
  demote(): void {
    this.#proposedRevision = -1;
  }

  #checkQuota(keyspace: Keyspace): void {
    const { liveBytes, keyCount, alarms } = keyspace;
    const { quotaBytes, keyReserveBytes = 0, memory = null } = this.#options;
    const fillsMemory = memory !== null && freeBytes(memory, keyspace, ALARM_CLEAR_FRACTION) <= 0;
    const raised = alarms.list().filter(({ alarm }) => alarm === AlarmType.noSpace);
    const hasFreeSpace =
      !fillsMemory && quotaBytes > 0 && liveBytes + keyCount * keyReserveBytes < quotaBytes * ALARM_CLEAR_FRACTION;
    if (hasFreeSpace) {
      for (const { memberId, alarm } of raised)
        this.#propose(clusterCommand({ type: "alarm", action: "deactivate", memberId, alarm }));
    }
    const isFull = raised.length > 0 && !hasFreeSpace;
    if (isFull === this.#loggedQuotaReached) return;
    this.#loggedQuotaReached = isFull;
    const advice = "delete keys, or start all members with a larger --quota-backend-bytes";
    const full = fillsMemory
      ? `the leader's memory is full, with ${liveBytes} bytes of live data, so writes are rejected: ${memoryAdvice(memory)}`
      : `live data reached the quota of ${quotaBytes} bytes, so writes are rejected: ${advice}`;
    if (isFull) this.#logger.warn({ liveBytes, quotaBytes }, full);
    else this.#logger.info({ liveBytes, quotaBytes }, "live data is below the quota again: accepting writes");
  }

  /** Returns the revision to compact to, or -1 if history is within its budget. */
  #targetForBudget(keyspace: Keyspace): number {
    const budget = this.#options.historyBudgetBytes;
    return (budget > 0 ? keyspace.compactionTarget(budget) : null) ?? -1;
  }

  /** Called on the leader. Proposes a compaction, unless an applied or pending one covers `target`. */
  compactTo(target: number, keyspace: Keyspace): void {
    if (target <= keyspace.compactRevision || target <= this.#proposedRevision) return;
    this.#proposedRevision = target;
    this.#propose(clusterCommand({ type: "compact", revision: target }));
  }

  #targetForRetention(now: number, revision: number): number | null {
    const policy = this.#options.autoCompaction;
    switch (policy.mode) {
      case "off":
        return null;
      case "revision":
        if (now - this.#lastRevisionModeRunAt < REVISION_MODE_INTERVAL_MS) return null;
        this.#lastRevisionModeRunAt = now;
        return revision - policy.retention;
      case "periodic":
        return this.samples?.expiredRevision(now) ?? null;
    }
  }
}
