/** Fault profiles in which one optimization is always active, with the faults that expose bugs in it. */
import { withEagerStarts, withWork } from "../../../src/simulator/cluster/plan/draw-work.ts";
import { type FaultProfile, QUIET } from "./fault-profile.ts";

export type FastPathProfileName =
  | "reused segments"
  | "direct writes"
  | "trimmed logs"
  | "paced watches"
  | "delayed commits"
  | "eager starts"
  | "batches";

const KIB = 1024;
const NEVER = 100_000;

export const fastPathProfiles: Readonly<Record<FastPathProfileName, FaultProfile>> = {
  /**
   * Nearly every entry starts a new segment and syncs are slow, so a crash often interrupts the reuse of a segment
   * file.
   */
  "reused segments": {
    faults: ["crash", "kill", "crashLoop"],
    members: [1, 1],
    forMs: [3_000, 5_000],
    shape: ({ cluster, workload, ...plan }, random) => ({
      ...plan,
      cluster: {
        ...cluster,
        snapshotCount: 2 + random.below(3),
        historyBudgetBytes: 10 * KIB,
        quotaBytes: 64 << 20,
        syncMs: 10,
        tuning: { ...cluster.tuning, segmentBytes: 4 * KIB, segmentReuse: { batchBytes: 0, busyMs: 30_000 } },
      },
      workload: { ...workload, ...QUIET, clients: 2, keys: 3, thinkMs: 15, valueBytes: 3_000 },
    }),
  },

  /**
   * Uses batches that span several blocks and frequent short writes. Takes no snapshots, which could hide a damaged
   * batch.
   */
  "direct writes": {
    faults: ["crash", "crashAll", "kill", "fullDisk"],
    members: [1, 2],
    forMs: [1_500, 3_000],
    shape: ({ cluster, workload, ...plan }) => ({
      ...plan,
      cluster: {
        ...cluster,
        snapshotCount: NEVER,
        directIo: { bufferBytes: 32 * KIB, alignmentBytes: 4 * KIB, shortWriteChance: 0.5 },
        tuning: { ...cluster.tuning, segmentBytes: 64 * KIB, snapshotLogBytes: 64 << 20 },
      },
      workload: { ...workload, ...QUIET, clients: 3, thinkMs: 60, valueBytes: 3_000 },
    }),
  },

  /** Members join a cluster that has trimmed its log and has no snapshot. */
  "trimmed logs": {
    faults: ["addLearner", "addVoter", "kill"],
    members: [1, 3],
    forMs: [1_500, 3_000],
    shape: ({ cluster, workload, ...plan }, random) => ({
      ...plan,
      cluster: {
        ...cluster,
        snapshotCount: NEVER,
        tuning: { ...cluster.tuning, catchUpBytes: random.below(KIB), snapshotLogBytes: 64 << 20 },
      },
      workload: { ...workload, ...QUIET, thinkMs: 60 },
    }),
  },

  /** The leader waits for all recent writers, who often do not come. */
  "delayed commits": {
    faults: [],
    members: [3, 3],
    forMs: [2_000, 4_000],
    shape: ({ cluster, workload, ...plan }) => ({
      ...plan,
      cluster: {
        ...cluster,
        syncMs: 10,
        tuning: { ...cluster.tuning, commitDelay: { maxMs: 20, minWriters: 2, share: 1 } },
      },
      workload: { ...workload, ...QUIET, clients: 6, thinkMs: 15 },
    }),
  },

  /** Runs many watchers, with a long pacing delay for their events. */
  "paced watches": {
    faults: [],
    members: [1, 1],
    forMs: [2_000, 4_000],
    shape: ({ cluster, workload, ...plan }) => ({
      ...plan,
      cluster: { ...cluster, watchPaceMsPerWatcher: 20 },
      workload: { ...workload, ...QUIET, clients: 2, thinkMs: 60, watchers: 8 },
    }),
  },

  /** Batch handlers with a backlog, beside single handlers. */
  batches: {
    faults: [],
    members: [1, 1],
    forMs: [3_000, 5_000],
    shape: (plan) => {
      const { recipes, ...rest } = withWork(plan);
      if (recipes === null || recipes.work === null) return { ...rest, recipes };
      const work = { ...recipes.work, batches: true };
      return { ...rest, recipes: { ...recipes, recipes: ["tasks", "queue"], thinkMs: 100, work } };
    },
  },

  /** Idle workers start their own clients' tasks, and connections are reset so often that responses are lost. */
  "eager starts": {
    faults: [],
    members: [1, 1],
    forMs: [3_000, 5_000],
    shape: (plan) => {
      const { recipes, ...rest } = withWork(plan);
      if (recipes === null) return { ...rest, recipes };
      const faults = Array.from(
        { length: Math.floor(plan.durationMs / 50) },
        (_, n) =>
          ({ kind: "resetWays", at: 50 * n, forMs: 0, target: n % recipes.programs, members: 1, amount: 0 }) as const,
      );
      return { ...rest, recipes: withEagerStarts({ ...recipes, recipes: ["tasks"], thinkMs: 100, faults }) };
    },
  },
};
