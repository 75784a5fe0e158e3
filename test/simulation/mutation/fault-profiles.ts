/**
 * Fault profiles for whole clusters. Each adjusts the seed's plan to make the conditions that certain mutants need more
 * frequent. The seed still decides when faults happen and which members they affect. A condition that occurs in one
 * ordinary run in ten then occurs in most runs, so detection is about ten times faster.
 */
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { drawPlan } from "../../../src/simulator/cluster/plan/draw.ts";
import { withOutages } from "../../../src/simulator/cluster/plan/draw-outages.ts";
import { withRecipes } from "../../../src/simulator/cluster/plan/draw-recipes.ts";
import { withRepeatedPauses } from "../../../src/simulator/cluster/plan/draw-repeated-pauses.ts";
import { withThinLinks } from "../../../src/simulator/cluster/plan/draw-thin-links.ts";
import { drawCutAtDecision, withTransactions } from "../../../src/simulator/cluster/plan/draw-transactions.ts";
import { withWork } from "../../../src/simulator/cluster/plan/draw-work.ts";
import type { ClusterPlan, Plan } from "../../../src/simulator/cluster/plan/plan.ts";
import {
  ALL_MEMBERS_MASK,
  type ClientFault,
  type ClientFaultKind,
  type RecipeName,
  type RecipePlan,
} from "../../../src/simulator/cluster/plan/recipe-plan.ts";
import { SCENARIOS, type ScenarioName } from "../../../src/simulator/cluster/plan/steps-plan.ts";
import type { TransactionName } from "../../../src/simulator/cluster/plan/transaction-plan.ts";
import type { WorkName } from "../../../src/simulator/cluster/plan/work-plan.ts";
import type { OperationMix, WorkloadPlan } from "../../../src/simulator/cluster/plan/workload-plan.ts";
import { type FastPathProfileName, fastPathProfiles } from "./fast-path-fault-profiles.ts";
import { type FaultProfile, QUIET } from "./fault-profile.ts";

export type ProfileName =
  | FastPathProfileName
  | "default"
  | "calls"
  | "power failures"
  | "disk corruption"
  | "log corruption"
  | "short logs"
  | "failing syncs"
  | "full disks"
  | "leader failures"
  | "short member timeouts"
  | "lagging members"
  | "interrupted snapshot transfers"
  | "slow snapshots"
  | "changing members"
  | "broken links"
  | "leases"
  | "migrated leaders"
  | "migrated leaders, five members"
  | "lease expiry"
  | "repeated pauses"
  | "outages"
  | "thin links"
  | "watches"
  | "quiet watches"
  | "paused watches"
  | "recipes"
  | "lost responses"
  | "late responses"
  | "late requests"
  | "pauses"
  | "queues"
  | "message groups"
  | "tasks"
  | "schedules"
  | "transfers"
  | "lost sessions"
  | "busy transfers"
  | "busy sagas"
  | "three-phase"
  | "steps"
  | `scenario ${ScenarioName}`
  | "paused workflows"
  | "task features"
  | "batches"
  | "worker outages"
  | "unique keys"
  | "routing"
  | "entities"
  | "entity transfers"
  | "fairness"
  | "cancelled workflows"
  | "shared message names"
  | "sagas";

const withMix = (plan: Plan, mix: Partial<OperationMix>): Plan => ({
  ...plan,
  workload: { ...plan.workload, mix: { ...plan.workload.mix, ...mix } },
});

const leaderFaults = ["crash", "kill", "stop", "pause", "isolate", "transfer", "partition"] as const;

const profiles: Readonly<Record<ProfileName, FaultProfile>> = {
  default: {},
  ...fastPathProfiles,

  /** A varied mix of client requests, with few faults. */
  calls: {
    faults: ["kill", "crash"],
    forMs: [1_500, 3_000],
    shape: (plan, random) =>
      withMix(
        {
          ...plan,
          faults: random.bernoulli(0.5) ? [] : plan.faults,
          workload: { ...plan.workload, thinkMs: 30, keys: 3 + random.below(8) },
        },
        { range: 2, history: 2, deleteRange: 3, compareAndSet: 4, multi: 6, compact: random.below(2) },
      ),
  },

  "power failures": {
    faults: ["crash", "crashAll", "crashLoop", "kill", "failingSync", "slowDisk", "isolate"],
    shape: (plan, random) => withSmallFiles(plan, random),
  },

  "disk corruption": {
    faults: ["bitRot", "misdirectedWrite", "lostFile", "crash", "kill", "isolate"],
    members: [3, 5],
    shape: (plan, random) => withSmallFiles(plan, random),
  },

  /** Repeated bit rot in logs that consist of a few large batches, with no other faults. */
  "log corruption": {
    faults: ["bitRot"],
    members: [3, 3],
    forMs: [1_500, 3_000],
    shape: (plan, random) => withShortSegments(withSmallFiles(plan, random), { thinkMs: 100, valueBytes: 600 }),
  },

  /**
   * Nearly every entry starts a new segment. A snapshot takes as long as several writes, so segments are released
   * constantly.
   */
  "short logs": {
    faults: ["crash", "crashAll", "kill"],
    members: [1, 3],
    forMs: [1_500, 3_000],
    shape: (plan, random) => {
      const cluster = { ...plan.cluster, snapshotCount: 5 + random.below(10), snapshotCatchupEntries: 0, syncMs: 10 };
      return withShortSegments({ ...plan, cluster }, { thinkMs: 30, valueBytes: 3_000 });
    },
  },

  /** Syncs fail, and members restart from whatever is on disk. */
  "failing syncs": {
    faults: ["failingSync", "crash"],
    members: [2, 3],
    forMs: [1_500, 3_000],
    shape: (plan, random) => withShortSegments(withSmallFiles(plan, random), { thinkMs: 30, valueBytes: 600 }),
  },

  "full disks": {
    faults: ["fullDisk", "crash", "kill"],
    members: [2, 4],
    shape: (plan, random) => {
      const { cluster, workload } = withSmallFiles(plan, random);
      return { ...plan, cluster, workload: { ...workload, valueBytes: 600 } };
    },
  },

  "leader failures": {
    faults: [...leaderFaults, "mangle"],
    members: [3, 5],
    shape: (plan) => ({ ...plan, workload: { ...plan.workload, thinkMs: 30, readers: 1 } }),
  },

  /** Members time out calls long before a new leader is elected, while clients have long timeouts. */
  "short member timeouts": {
    faults: ["kill", "isolate", "crash", "partition", "crashAll"],
    members: [2, 3],
    forMs: [1_500, 3_000],
    shape: (plan) => ({
      ...plan,
      cluster: { ...plan.cluster, tuning: { ...plan.cluster.tuning, callTimeoutMs: 50 } },
      workload: { ...plan.workload, ...QUIET, clients: 6, thinkMs: 30, patienceMs: 8_000 },
    }),
  },

  /** Members fall behind while the others make progress, and catch up through snapshots. */
  "lagging members": {
    faults: ["isolate", "partition", "pause", "kill", "transfer", "slowLink", "slowDisk", "resetLinks", "addLearner"],
    members: [3, 4],
    forMs: [1_500, 4_000],
    shape: (plan, random) => {
      const { cluster, workload } = plan;
      return {
        ...plan,
        cluster: {
          ...cluster,
          snapshotCount: 5 + random.below(10),
          snapshotCatchupEntries: random.below(10),
          historyBudgetBytes: 20 << 10,
          tuning: { ...cluster.tuning, snapshotChunkBytes: 512 + random.below(1_024) },
        },
        workload: { ...workload, thinkMs: 60, keys: 20, valueBytes: 600, watchers: Math.max(1, workload.watchers) },
      };
    },
  },

  /**
   * Like "lagging members", but snapshots are sent in many chunks, resent early, and soon superseded by newer snapshots.
   */
  "interrupted snapshot transfers": {
    faults: ["pause", "kill"],
    members: [3, 3],
    forMs: [2_000, 4_000],
    shape: (plan, random) => {
      const { cluster } = plan;
      const tuning = { snapshotChunkBytes: 100 + random.below(100), snapshotResendMs: 20, catchUpBytes: 0 };
      return withSnapshots(
        {
          ...plan,
          cluster: { ...cluster, maxDelayMs: cluster.electionMs / 20, tuning: { ...cluster.tuning, ...tuning } },
        },
        random,
        { clients: 5, thinkMs: 30, keys: 8, historyBudgetBytes: 4 << 10 },
      );
    },
  },

  /** Many writes arrive while a snapshot is being written, and members later start from that snapshot. */
  "slow snapshots": {
    faults: ["kill", "isolate"],
    members: [3, 3],
    forMs: [1_500, 3_000],
    shape: (plan, random) =>
      withSnapshots({ ...plan, cluster: { ...plan.cluster, writeMs: 5 } }, random, {
        clients: 6,
        thinkMs: 15,
        keys: 20,
        historyBudgetBytes: 20 << 10,
      }),
  },

  "changing members": {
    faults: ["addLearner", "addVoter", "remove", "replace", "transfer", "kill", "crash", "isolate"],
    members: [1, 3],
    shape: (plan, random) => ({
      ...plan,
      cluster: { ...plan.cluster, snapshotCount: 5 + random.below(20), snapshotCatchupEntries: random.below(10) },
    }),
  },

  "broken links": {
    faults: [
      "partition",
      "oneWayPartition",
      "isolate",
      "cutLink",
      "flapping",
      "resetLinks",
      "forgottenLinks",
      "slowLink",
      "pause",
      "crash",
    ],
    members: [2, 4],
    forMs: [2_000, 6_000],
    shape: (plan) => ({ ...plan, workload: { ...plan.workload, thinkMs: 30 } }),
  },

  leases: {
    faults: [...leaderFaults, "migrate", "slowDisk", "clockRate"],
    members: [2, 4],
    forMs: [5_000, 12_000],
    shape: (plan, random) => ({
      ...plan,
      // Some faults last about as long as a lease's TTL.
      faults: plan.faults.map((fault) => ({
        ...fault,
        forMs: (random.bernoulli(0.3) ? 1_000 / plan.cluster.electionMs : 1) * fault.forMs,
      })),
      workload: {
        ...plan.workload,
        clients: 1,
        watchers: 0,
        readers: 4,
        leaseholders: 6,
        lockers: 2,
        patienceMs: random.bernoulli(0.3) ? 8_000 : 1_000,
      },
    }),
  },

  "repeated pauses": { faults: [], shape: withRepeatedPauses },
  outages: { faults: [], shape: withOutages },

  "thin links": { faults: [], shape: withThinLinks },

  "migrated leaders": migratedLeaders(3),
  "migrated leaders, five members": migratedLeaders(5),

  /** Many leases expire, and slow syncs delay their revocation. */
  "lease expiry": {
    faults: [],
    members: [1, 3],
    forMs: [6_000, 10_000],
    shape: (plan) => ({
      ...plan,
      cluster: { ...plan.cluster, syncMs: plan.cluster.electionMs / 4 },
      workload: {
        ...plan.workload,
        ...QUIET,
        clients: 1,
        thinkMs: 400,
        leaseholders: 20,
        leaseSteps: 4,
        patienceMs: 3_000,
      },
    }),
  },

  watches: {
    faults: ["kill", "isolate", "pause", "clientCut", "slowDisk"],
    forMs: [2_000, 6_000],
    shape: (plan, random) =>
      withMix(
        {
          ...plan,
          cluster: { ...plan.cluster, snapshotCount: 5 + random.below(20), snapshotCatchupEntries: random.below(5) },
          workload: { ...plan.workload, watchers: 8, readers: 0, leaseholders: 0, lockers: 0, thinkMs: 30 },
        },
        { deleteRange: 2, multi: 3, compact: 1 },
      ),
  },

  /** Writes are so rare that the streams of clients that stop reading fill up with progress notifications. */
  "quiet watches": {
    faults: [],
    members: [1, 1],
    forMs: [1_500, 4_000],
    shape: (plan) => ({
      ...plan,
      cluster: { ...plan.cluster, watchProgressIntervalMs: 100 },
      workload: {
        ...plan.workload,
        ...QUIET,
        clients: 2,
        thinkMs: 400,
        watchers: 16,
      },
    }),
  },

  /**
   * Members are paused, and on resuming receive many watch requests at once, with slightly different past start
   * revisions.
   */
  "paused watches": {
    faults: ["pause"],
    members: [1, 2],
    forMs: [3_000, 6_000],
    shape: (plan) =>
      withMix(
        { ...plan, workload: { ...plan.workload, ...QUIET, clients: 4, thinkMs: 30, valueBytes: 8, watchers: 20 } },
        { compact: 0 },
      ),
  },

  /**
   * Client processes use locks, counters and other recipes. Half of the seeds have no member faults, because the
   * clients are under test.
   */
  recipes: {
    faults: ["kill", "isolate", "transfer", "clientCut"],
    members: [1, 3],
    forMs: [3_000, 6_000],
    shape: (plan, random) => withRecipes(random.bernoulli(0.5) ? { ...plan, faults: [] } : plan),
  },

  /**
   * Client processes repeatedly hold leadership for a short time and update a counter. Slow or reset connections make
   * their calls time out or fail before the responses arrive.
   */
  "lost responses": {
    faults: [],
    members: [1, 3],
    forMs: [3_000, 6_000],
    shape: (plan, random) =>
      withHolders(
        plan,
        ["ranked election", "counter"],
        { thinkMs: 30, holdMs: 5, impatience: 0.6, timeoutMs: 500 },
        ({ programs, ttlMs }) =>
          Array.from({ length: Math.round(plan.durationMs / 150) }, () => ({
            kind: random.bernoulli(0.7) ? "slowWay" : "resetWays",
            at: random.between(0, plan.durationMs),
            forMs: random.between(100, 0.7 * ttlMs),
            target: random.below(programs),
            members: random.bernoulli(0.4) ? ALL_MEMBERS : 1 + random.below(7),
            amount: random.between(400, 1_500),
          })),
      ),
  },

  /** Session renewals get slow responses, and the client is then cut off before its next renewal. */
  "late requests": {
    faults: [],
    members: [1, 3],
    forMs: [3_000, 6_000],
    shape: (plan) =>
      withHolders(
        plan,
        ["mutex", "multi-lock", "semaphore", "election"],
        { thinkMs: 30, holdMs: 50, impatience: 0.2, timeoutMs: 2_000 },
        ({ programs }) =>
          Array.from({ length: programs }, (_, target) => ({
            kind: "lateRequests",
            at: 0,
            forMs: plan.durationMs,
            target,
            members: 0,
            amount: 0.2,
          })),
      ),
  },
  "late responses": {
    faults: [],
    members: [1, 3],
    forMs: [6_000, 12_000],
    shape: (plan, random) =>
      withHolders(
        plan,
        ["mutex", "election"],
        { thinkMs: 150, holdMs: 2_000, impatience: 0, timeoutMs: 5_000 },
        ({ programs, ttlMs }) =>
          Array.from({ length: Math.round(plan.durationMs / ttlMs) }, () => {
            const at = random.between(0, plan.durationMs);
            const link = { target: random.below(programs), members: ALL_MEMBERS };
            // Some renewals still get a response during the slow period, and the session relies on them.
            const slowMs = random.between(0.3, 1.5) * ttlMs;
            return [
              { ...link, kind: "slowWay", at, forMs: slowMs, amount: random.between(0.13, 0.36) * ttlMs } as const,
              { ...link, kind: "cutOff", at: at + slowMs, forMs: random.between(1, 2.5) * ttlMs, amount: 0 } as const,
            ];
          }).flat(),
      ),
  },

  /**
   * Client processes are paused, usually for longer than their session TTL, while they contend for a lock or leadership
   * and hold it for long periods.
   */
  pauses: {
    faults: [],
    members: [1, 2],
    forMs: [6_000, 12_000],
    shape: (plan, random) =>
      withHolders(
        plan,
        ["mutex", "election"],
        { thinkMs: 30, holdMs: 2_000, impatience: 0, timeoutMs: 2_000 },
        ({ programs, ttlMs }) =>
          Array.from({ length: Math.round((2 * plan.durationMs) / ttlMs) }, () => ({
            kind: "pause",
            at: random.between(0, plan.durationMs),
            forMs: random.between(0.9, 1.8) * ttlMs,
            target: random.below(programs),
            members: 0,
            amount: 0,
          })),
      ),
  },

  queues: workProfile("queue"),
  "message groups": workProfile("lines"),
  tasks: workProfile("tasks"),
  schedules: workProfile("schedules"),
  transfers: transactionProfile("transfers"),
  sagas: transactionProfile("sagas"),
  "busy transfers": busyTransactionProfile("transfers"),
  "busy sagas": busyTransactionProfile("sagas"),
  "three-phase": { shape: ({ seed, cluster }) => drawPlan(seed, { engine: cluster.engine, threePhase: true }) },
  fairness: { shape: ({ seed, cluster }) => drawPlan(seed, { engine: cluster.engine, fairness: true }) },
  steps: stepsProfile([]),
  ...(Object.fromEntries(SCENARIOS.map((name) => [`scenario ${name}`, stepsProfile([name])])) as Record<
    `scenario ${ScenarioName}`,
    FaultProfile
  >),

  /** Clients mostly debounce, purge, schedule and transactionally submit tasks. */
  "task features": {
    shape: ({ seed, cluster }) => {
      const plan = drawPlan(seed, { engine: cluster.engine, work: true, members: 1, faults: [], durationMs: 3_000 });
      if (plan.recipes === null || plan.recipes.work === null) return plan;
      const work = { ...plan.recipes.work, featureShare: 0.9, capacity: 4 };
      return { ...plan, recipes: { ...plan.recipes, recipes: ["tasks"], thinkMs: 60, holdMs: 20, work } };
    },
  },

  /** Batch handlers meet poison items, snoozes and per-key limits. */
  batches: {
    shape: ({ seed, cluster }) => {
      const plan = drawPlan(seed, { engine: cluster.engine, work: true, members: 1, faults: [], durationMs: 3_000 });
      if (plan.recipes === null || plan.recipes.work === null) return plan;
      const work = { ...plan.recipes.work, featureShare: 0, batches: true };
      return { ...plan, recipes: { ...plan.recipes, recipes: ["tasks", "queue"], thinkMs: 150, holdMs: 20, work } };
    },
  },

  entities: {
    shape: ({ seed, cluster }) => drawPlan(seed, { engine: cluster.engine, entities: true, members: 1, faults: [] }),
  },

  /** Transfers stay prepared for long, and keys are idle for long enough that a transfer does not claim them. */
  "entity transfers": {
    shape: ({ seed, cluster }) => {
      const plan = drawPlan(seed, {
        engine: cluster.engine,
        entities: true,
        members: 1,
        faults: [],
        durationMs: 12_000,
      });
      const entities = { accounts: 6, atOnce: 2, transfers: 0.3, annexMs: 150, wallShiftsMs: [] };
      return { ...plan, recipes: plan.recipes && { ...plan.recipes, programs: 3, thinkMs: 150, faults: [], entities } };
    },
  },

  routing: {
    shape: ({ seed, cluster }) => drawPlan(seed, { engine: cluster.engine, routing: true, members: 1, faults: [] }),
  },

  /** Clients compete for unique keys, and crash. */
  "unique keys": {
    shape: ({ seed, cluster }) => drawPlan(seed, { engine: cluster.engine, unique: true, members: 1, faults: [] }),
  },

  /** Workers call `unavailable()` under ordered, rate-limited keys. */
  "worker outages": {
    shape: ({ seed, cluster }) => drawPlan(seed, { engine: cluster.engine, outages: true, members: 1, faults: [] }),
  },

  /** A task of every workflow is cancelled, and its children sleep for long enough to be unfinished then. */
  "cancelled workflows": {
    shape: ({ seed, cluster }) => {
      const plan = drawPlan(seed, { engine: cluster.engine, steps: true, members: 1, faults: [] });
      if (plan.recipes?.steps === undefined) return plan;
      const steps = { ...plan.recipes.steps, atOnce: 5, cancelling: 1, waitMs: 2_000 };
      return { ...plan, recipes: { ...plan.recipes, recipes: ["workflows"], thinkMs: 150, steps, faults: [] } };
    },
  },

  /** Workflows receive several messages of one name, and sleep for long enough to be replayed in between. */
  "shared message names": {
    shape: ({ seed, cluster }) => {
      const plan = drawPlan(seed, { engine: cluster.engine, steps: true, members: 1, faults: [] });
      if (plan.recipes?.steps === undefined) return plan;
      const busy = { atOnce: 10, cancelling: 0, featureShare: 0, waitMs: 2_000 };
      const steps = { ...plan.recipes.steps, ...busy, sharesMessageName: true };
      return { ...plan, recipes: { ...plan.recipes, recipes: ["workflows"], thinkMs: 150, steps } };
    },
  },

  /** Workers are paused with their clocks, in the middle of long steps and for longer than their session TTL. */
  "paused workflows": {
    shape: ({ seed, cluster }, random) => {
      const plan = drawPlan(seed, { engine: cluster.engine, steps: true, members: 1, faults: [] });
      if (plan.recipes === null) return plan;
      const faults = [0, 1].map(
        (target): ClientFault => ({
          kind: "freeze",
          at: random.between(300, 800) + 1_000 * target,
          forMs: 4_000,
          target,
          members: 0,
          amount: 0,
        }),
      );
      return { ...plan, recipes: { ...plan.recipes, recipes: ["workflows"], ttlMs: 2_000, holdMs: 600, faults } };
    },
  },

  /** Client processes are cut off in the middle of a transfer for longer than their session TTL, and then continue. */
  "lost sessions": {
    ...transactionProfile("transfers"),
    forMs: [5_000, 8_000],
    shape: (plan, random) => {
      const { recipes, ...rest } = transactionProfile("transfers").shape(plan, random);
      if (recipes === null) return { ...rest, recipes };
      const shortLived = { ...recipes, ttlMs: Math.min(recipes.ttlMs, 2_000) };
      const cuts = Array.from({ length: 4 }, () => drawCutAtDecision(random, shortLived, plan.durationMs));
      const slowLinks = recipes.faults.filter(({ kind }) => kind === "slowWay");
      const faults = [...slowLinks, ...cuts].toSorted((a, b) => a.at - b.at);
      return { ...rest, recipes: { ...shortLived, faults } };
    },
  },
};

/** Leaders are paused while a successor is elected, and reconnect late. Lease holders stop renewing early. */
function migratedLeaders(members: number): FaultProfile {
  return {
    faults: [],
    members: [members, members],
    forMs: [10_000, 16_000],
    shape: (plan, random) => {
      const { electionMs } = plan.cluster;
      const faults = Array.from({ length: Math.round(plan.durationMs / 2_500) }, () => ({
        kind: "migrate" as const,
        at: random.between(0, plan.durationMs),
        forMs: electionMs * random.between(1.5, 6),
        target: random.bernoulli(0.6) ? ("leader" as const) : random.below(plan.cluster.members),
        other: members < 5 ? 0 : random.below(members),
        amount: electionMs * random.between(0, 1.5),
      }));
      return {
        ...plan,
        faults: faults.toSorted((a, b) => a.at - b.at),
        workload: {
          ...plan.workload,
          ...QUIET,
          clients: 1,
          thinkMs: 400,
          leaseholders: 16,
          leaseSteps: 1,
          // With a longer timeout, a client would not send a second request to a migrated member.
          patienceMs: 400,
        },
      };
    },
  };
}

/** Returns a profile in which every seed of `--steps` runs these scenarios, or random scripts if there are none. */
function stepsProfile(scenarios: readonly ScenarioName[]): FaultProfile {
  return {
    shape: ({ seed, cluster }) => {
      const plan = drawPlan(seed, { engine: cluster.engine, steps: true });
      if (plan.recipes?.steps === undefined) return plan;
      const recipes = [scenarios.length === 0 ? "workflows" : "scenarios"] as const;
      return { ...plan, recipes: { ...plan.recipes, recipes, steps: { ...plan.recipes.steps, scenarios } } };
    },
  };
}

/**
 * Returns a profile in which client processes run the given queue, task or schedule workload. Half of the seeds have no
 * member faults.
 */
function workProfile(name: WorkName): FaultProfile {
  return {
    faults: ["kill", "isolate", "transfer", "clientCut"],
    members: [1, 2],
    forMs: [2_000, 4_000],
    shape: (plan, random) => {
      const { recipes, ...rest } = withWork(random.bernoulli(0.5) ? { ...plan, faults: [] } : plan);
      if (recipes === null || recipes.work === null) return { ...rest, recipes };
      const only = { ...recipes, recipes: [name], thinkMs: 150 };
      if (name === "tasks") return { ...rest, recipes: { ...only, holdMs: random.bernoulli(0.5) ? 2 : 400 } };
      if (name !== "queue") return { ...rest, recipes: only };
      // Consumers that hold messages for a long time often lose their claims.
      const [holdMs, visibilityMs] = random.bernoulli(0.5) ? [600, null] : [300, 150];
      return { ...rest, recipes: { ...only, holdMs, work: { ...recipes.work, visibilityMs } } };
    },
  };
}

/**
 * Client processes run distributed transactions over slow links to the cluster, and are killed repeatedly. Participants
 * fail too.
 */
function transactionProfile(name: TransactionName): FaultProfile & Required<Pick<FaultProfile, "shape">> {
  return {
    faults: [],
    members: [1, 1],
    forMs: [2_000, 4_000],
    shape: (plan, random) => {
      const { recipes, ...rest } = withTransactions(plan);
      if (recipes === null || recipes.transactions === null) return { ...rest, recipes };
      const { programs, transactions } = recipes;
      const slowLinks = Array.from({ length: programs }, (_, target) => {
        const amount = random.between(10, 150);
        return { kind: "slowWay", at: 1, forMs: plan.durationMs, target, members: ALL_MEMBERS_MASK, amount } as const;
      });
      const failures = Array.from({ length: Math.round(plan.durationMs / 300) }, () => ({
        kind: (["kill", "killVault", "resetWays"] as const)[random.below(3)] as ClientFaultKind,
        at: random.between(500, plan.durationMs),
        forMs: random.between(10, 500),
        target: random.below(programs),
        members: ALL_MEMBERS_MASK,
        amount: 0,
      })).toSorted((a, b) => a.at - b.at);
      const busy = {
        vaults: 2,
        accounts: 3,
        atOnce: 4,
        crossing: 0.4,
        lost: 0.1,
        repeated: 0.2,
        timeoutMs: 2_000,
        sweepMs: 300,
      };
      const changes = { recipes: [name], thinkMs: 30, holdMs: 50, transactions: { ...transactions, ...busy } };
      return { ...rest, recipes: { ...recipes, ...changes, faults: [...slowLinks, ...failures] } };
    },
  };
}

/** Like `transactionProfile`, but without slow links or crashes, so that many more transactions overlap and finish. */
function busyTransactionProfile(name: TransactionName): FaultProfile {
  const base = transactionProfile(name);
  return {
    ...base,
    shape: (plan, random) => {
      const { recipes, ...rest } = base.shape(plan, random);
      return { ...rest, recipes: recipes && { ...recipes, faults: [] } };
    },
  };
}

/** A bit mask that selects every member. Bit n stands for member slot n. */
const ALL_MEMBERS = 2 ** 16 - 1;

/**
 * Returns a plan in which client processes contend for a single name per recipe, under the client faults from
 * `faultsOf`.
 */
function withHolders(
  plan: Plan,
  names: readonly RecipeName[],
  { timeoutMs, ...settings }: Pick<RecipePlan, "thinkMs" | "holdMs" | "impatience"> & { readonly timeoutMs: number },
  faultsOf: (recipes: RecipePlan) => readonly ClientFault[],
): Plan {
  const drawn = withRecipes(plan);
  const { recipes } = drawn;
  if (recipes === null) return drawn;
  const faults = faultsOf(recipes).toSorted((a, b) => a.at - b.at);
  const store = { ...recipes.store, timeoutMs };
  return { ...drawn, recipes: { ...recipes, ...settings, store, recipes: names, names: 1, faults } };
}

export const profileNames: readonly ProfileName[] = Object.keys(profiles) as ProfileName[];

/**
 * Uses small segments and, for most seeds, frequent snapshots, so that segment rollover and log release happen often.
 */
function withSmallFiles(plan: Plan, random: SeededRandom): Plan {
  const { cluster, workload } = plan;
  return {
    ...plan,
    cluster: {
      ...cluster,
      snapshotCount: random.bernoulli(0.7) ? 5 + random.below(30) : 100_000,
      snapshotCatchupEntries: random.bernoulli(0.6) ? 0 : random.below(10),
      // A small history budget keeps snapshots small, so that a follower can catch up while clients keep writing.
      historyBudgetBytes: 10 << 10,
      tuning: { ...cluster.tuning, segmentBytes: (random.bernoulli(0.7) ? 4 : 64) << 10 },
    },
    workload: { ...workload, thinkMs: 30, watchers: 0, readers: 0 },
  };
}

/** Takes a snapshot every few entries, and discards those entries immediately. */
function withSnapshots(
  plan: Plan,
  random: SeededRandom,
  settings: Pick<WorkloadPlan, "clients" | "thinkMs" | "keys"> & Pick<ClusterPlan, "historyBudgetBytes">,
): Plan {
  const { historyBudgetBytes, ...workload } = settings;
  return {
    ...plan,
    cluster: { ...plan.cluster, snapshotCount: 5 + random.below(10), snapshotCatchupEntries: 0, historyBudgetBytes },
    workload: { ...plan.workload, ...QUIET, ...workload, valueBytes: 600 },
  };
}

/** Uses segments of the minimum size, and two clients with the given think time and value size. */
function withShortSegments(plan: Plan, { thinkMs, valueBytes }: Pick<WorkloadPlan, "thinkMs" | "valueBytes">): Plan {
  const { cluster, workload } = plan;
  return {
    ...plan,
    cluster: { ...cluster, historyBudgetBytes: 10 << 10, tuning: { ...cluster.tuning, segmentBytes: 4 << 10 } },
    workload: { ...workload, ...QUIET, clients: 2, thinkMs, valueBytes },
  };
}

/**
 * Returns the plan for a seed under a fault profile.
 * @param engine The engine's name in `src/server/consensus/engines.ts`.
 */
export function planOf(seed: number, engine: string, name: ProfileName): Plan {
  const { faults, members: sizes, forMs, shape }: FaultProfile = profiles[name];
  const random = new SeededRandom(seed ^ 0x7a6f6f);
  const members = sizes === undefined ? undefined : sizes[0] + random.below(sizes[1] - sizes[0] + 1);
  const durationMs = forMs === undefined ? undefined : random.between(...forMs);
  const plan = drawPlan(seed, {
    engine,
    ...(faults === undefined ? {} : { faults }),
    ...(members === undefined ? {} : { members }),
    ...(durationMs === undefined ? {} : { durationMs }),
  });
  // The bounds of the thin-link scenario do not hold under another profile's faults and limits.
  const { thinLinks: _, ...base } = plan;
  return shape === undefined ? plan : shape(base, random);
}
