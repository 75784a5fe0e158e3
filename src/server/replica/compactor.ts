/**
 * What a leader does for the keyspace now and then: compacts history that is over its budget or its age, and takes the
 * NOSPACE alarm back when there is room again, so that nobody has to perform a ritual to get writes going.
 */
import type { Logger } from "../../environment.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import { ownCommand } from "../state-machine/command.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";

/** A policy for compacting old revisions automatically, in addition to the history budget. */
export type AutoCompaction =
  | { readonly mode: "off" }
  /** Keep revisions of the last `retentionMs`. */
  | { readonly mode: "periodic"; readonly retentionMs: number }
  /** Keep the last `retention` revisions. */
  | { readonly mode: "revision"; readonly retention: number };

export interface HousekeepingOptions {
  /** Bytes of old versions to keep at most; 0: no budget. */
  readonly historyBudgetBytes: number;
  readonly autoCompaction: AutoCompaction;
  readonly quotaBytes: number;
  /** Counted against the quota for each key, in addition to its size. Default: 0. */
  readonly keyReserveBytes?: number;
}

/** The alarm goes when live data is below this part of the quota. */
const RELIEF = 0.95;
/** How many samples of (time, revision) a periodic retention is divided into. */
const SAMPLES = 10;
const REVISION_MODE_EVERY_MS = 300_000;
const EVERY_MS = 1_000;

export class Housekeeping {
  readonly #options: HousekeepingOptions;
  readonly #propose: (command: Uint8Array) => void;
  readonly #logger: Logger;
  /** That the quota is used up was said. */
  #toldFull = false;
  /** Oldest first. */
  #samples: { at: number; revision: number }[] = [];
  #revisionModeAt = Number.NEGATIVE_INFINITY;
  #asked = -1;
  #dueAt = 0;

  constructor(options: HousekeepingOptions, propose: (command: Uint8Array) => void, logger: Logger) {
    this.#options = options;
    this.#propose = propose;
    this.#logger = logger;
  }

  /** On the leader; it does something about once a second, and as soon as history exceeds its budget. */
  tick(now: number, keyspace: Keyspace): void {
    if (now < this.#dueAt) {
      // One second of writes can be many times the budget.
      if (this.#asked <= keyspace.compactRevision) this.#compactTo(this.#byBudget(keyspace), keyspace);
      return;
    }
    this.#dueAt = now + EVERY_MS;
    this.#compactTo(Math.max(this.#byBudget(keyspace), this.#byAge(now, keyspace.revision) ?? -1), keyspace);
    this.#watchQuota(keyspace);
  }

  /** This member does not lead any more: what it sampled is not its to act on later. */
  demote(): void {
    this.#samples = [];
    this.#asked = -1;
  }

  #watchQuota({ liveBytes, keyCount, alarms }: Keyspace): void {
    const { quotaBytes, keyReserveBytes = 0 } = this.#options;
    const raised = alarms.list().filter(({ alarm }) => alarm === AlarmType.noSpace);
    const hasRoom = quotaBytes > 0 && liveBytes + keyCount * keyReserveBytes < quotaBytes * RELIEF;
    if (hasRoom) {
      for (const { memberId, alarm } of raised)
        this.#propose(ownCommand({ type: "alarm", action: "deactivate", memberId, alarm }));
    }
    const isFull = raised.length > 0 && !hasRoom;
    if (isFull === this.#toldFull) return;
    this.#toldFull = isFull;
    const advice = "delete keys, or start all members with a larger --quota-backend-bytes";
    const full = `live data reached the quota of ${quotaBytes} bytes, so writes are rejected: ${advice}`;
    if (isFull) this.#logger.warn({ liveBytes, quotaBytes }, full);
    else this.#logger.info({ liveBytes, quotaBytes }, "live data is below the quota again: accepting writes");
  }

  /** -1 if history is within its budget. */
  #byBudget(keyspace: Keyspace): number {
    const budget = this.#options.historyBudgetBytes;
    return (budget > 0 ? keyspace.compactionTarget(budget) : null) ?? -1;
  }

  #compactTo(target: number, keyspace: Keyspace): void {
    if (target <= keyspace.compactRevision || target <= this.#asked) return;
    this.#asked = target;
    this.#propose(ownCommand({ type: "compact", revision: target }));
  }

  #byAge(now: number, revision: number): number | null {
    const policy = this.#options.autoCompaction;
    switch (policy.mode) {
      case "off":
        return null;
      case "revision":
        if (now - this.#revisionModeAt < REVISION_MODE_EVERY_MS) return null;
        this.#revisionModeAt = now;
        return revision - policy.retention;
      case "periodic": {
        const last = this.#samples.at(-1);
        if (last === undefined || now - last.at >= policy.retentionMs / SAMPLES)
          this.#samples.push({ at: now, revision });
        let due: number | null = null;
        while (this.#samples[0] !== undefined && now - this.#samples[0].at >= policy.retentionMs) {
          due = this.#samples.shift()?.revision ?? null;
        }
        return due;
      }
    }
  }
}
