/** The queue's optimizations: the workload that each exists for, and the patches that turn it off. */
import type { Patch } from "../../test/mutation/mutant.ts";
import type { Workload } from "./workloads.ts";

export interface Optimization {
  readonly name: string;
  readonly workload: Workload;
  readonly off: readonly Patch[];
  /** Applied on both sides, to turn off another optimization that would hide this one. */
  readonly both?: readonly Patch[];
  /** Default: 1. */
  readonly members?: number;
}

function patch(file: string, text: string, replacement: string): Patch {
  return { file: `src/client/work/queue/${file}`, text, replacement };
}

function limitsPatch(file: string, text: string, replacement: string): Patch {
  return { file: `src/client/work/tasks/limits/${file}`, text, replacement };
}

const NO_HANDOFF = ["handoff/handoff.ts", "handoff/inbox.ts"].map((file) =>
  patch(file, "#isDisabled = false;", "#isDisabled = true;"),
);
const NO_ANNOUNCEMENTS = [
  patch("store/entry.ts", "isHidden(partition) ? null : { key: wakeKey, messageName };", "null;"),
];

const LATENCY: Workload = { type: "latency" };
const FOUR_WORKERS: Workload = { type: "drain", workers: 4, concurrency: 32 };
const MORE_WORKERS_THAN_PARTITIONS: Workload = { type: "drain", workers: 32, concurrency: 8 };
const ONE_PARTITION: Workload = { type: "drain", workers: 8, concurrency: 32, isSkewed: true };
const FAIR_FLEET: Workload = { type: "fleet", workers: 4, cost: "requests", perKey: { fair: true } };

export const OPTIMIZATIONS: readonly Optimization[] = [
  { name: "handoff", workload: LATENCY, off: NO_HANDOFF },
  { name: "announced-wake-ups", workload: LATENCY, both: NO_HANDOFF, off: NO_ANNOUNCEMENTS },
  {
    name: "listing-reuse",
    workload: { type: "drain", workers: 4, concurrency: 8, prefetch: 16 },
    off: [
      patch("claims/scanner.ts", "if (scan === null || scan.listing.size < want / 2) return null;", "return null;"),
      patch(
        "claims/scanner.ts",
        "Math.max(Math.min(SURPLUS_KEYS, Math.ceil(expected)), perPartition) + skip;",
        "Math.ceil(want / partitions.length) + skip;",
      ),
    ],
  },
  { name: "adjacent-runs", workload: FOUR_WORKERS, off: [patch("claims/claimer.ts", "MAX_RUN = 24;", "MAX_RUN = 1;")] },
  {
    name: "partition-assignment",
    workload: FOUR_WORKERS,
    off: [patch("fleet/partitions.ts", "ignoresOwners = false;", "ignoresOwners = true;")],
  },
  {
    name: "steal-counting",
    workload: MORE_WORKERS_THAN_PARTITIONS,
    off: [patch("claims/scanner.ts", "if (isStealing && sweep === null && partitions.length > 1) {", "if (false) {")],
  },
  {
    name: "steal-skipping",
    workload: ONE_PARTITION,
    off: [patch("claims/stealing.ts", "return spread === 0 ? 0 : this.#random.uint32() % spread;", "return 0;")],
  },
  {
    name: "steal-batch-limit",
    workload: ONE_PARTITION,
    off: [patch("claims/stealing.ts", "return this.#batchLimit;", "return Infinity;")],
  },
  {
    name: "deferred-counts",
    workload: FOUR_WORKERS,
    off: [
      patch(
        "store/attempt-count.ts",
        "needsStartWrite = alwaysWritesStart || prior !== null;",
        "needsStartWrite = true;",
      ),
      // Without deferred counts, a claim would write no count.
      patch(
        "store/attempt-count.ts",
        "return putOp(key, startsAtOnce ? COUNTED_BY_CLAIM : PREFETCHED);",
        "return getOp(key);",
      ),
    ],
  },
  {
    name: "adaptive-prefetch",
    workload: { type: "drain", workers: 1, concurrency: 8 },
    off: [
      patch("processor.ts", "options.prefetch === undefined ? consumer.aim?.bind(consumer) : undefined;", "undefined;"),
    ],
  },
  {
    name: "session-reads",
    workload: LATENCY,
    members: 3,
    both: [...NO_HANDOFF, ...NO_ANNOUNCEMENTS],
    off: [patch("claims/scanner.ts", 'needsLinearizableScan ? "linearizable" : "session"', '"linearizable"')],
  },
  {
    name: "roster",
    workload: { type: "fleet", workers: 40, cost: "requests" },
    off: [patch("fleet/roster.ts", "MIN_FLEET = 4;", "MIN_FLEET = Infinity;")],
  },
  {
    name: "reserve",
    workload: { type: "fleet", workers: 40, cost: "events", perKey: { fair: true } },
    off: [patch("fleet/fleet-view.ts", "MIN_RESERVE = 4;", "MIN_RESERVE = Infinity;")],
  },
  {
    name: "ticket-ranking",
    workload: FAIR_FLEET,
    off: [patch("claims/ticket-ranking.ts", "this.#clock.now() < this.#unrankedUntil;", "true;")],
  },
  {
    name: "admission-standbys",
    workload: FAIR_FLEET,
    off: [limitsPatch("admission-scheduler.ts", "(isActive ? this.#checks : this.#standby)", "this.#checks")],
  },
  {
    name: "shared-reads",
    workload: { type: "fleet", workers: 4, cost: "reads", perKey: { concurrency: 1 }, isBurst: true },
    off: [limitsPatch("limit-reads.ts", "this.#maxMessages = maxMessages;", "this.#maxMessages = 0;")],
  },
];

export function patchesOf({ both = [], off }: Optimization, isOn: boolean): readonly Patch[] {
  return isOn ? both : [...both, ...off];
}
