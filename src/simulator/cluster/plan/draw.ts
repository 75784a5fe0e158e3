/**
 * Generates the plan of a run from its seed. The kinds of faults, their frequency and the members' limits are
 * themselves random (swarm testing, Groce et al. 2012): a run without crashes reaches states that a run with every kind
 * of fault never does.
 */

import { engines } from "../../../server/consensus/engines.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { TransportLimits } from "../../../server/peers/limits.ts";
import { drawFaults } from "../faults/draw.ts";
import type { FaultKind } from "../faults/fault.ts";
import { entityDefaults, withEntities } from "./draw-entities.ts";
import { type FastPaths, withFastPaths } from "./draw-fast-paths.ts";
import { withLateRequests } from "./draw-late-requests.ts";
import { drawsOutages, withOutages } from "./draw-outages.ts";
import { recipeDurationMs, withRecipes, withRouting } from "./draw-recipes.ts";
import { drawsRepeatedPauses, withRepeatedPauses } from "./draw-repeated-pauses.ts";
import { stepsDefaults, withSteps } from "./draw-steps.ts";
import { drawsThinLinks, withThinLinks } from "./draw-thin-links.ts";
import { THREE_PHASE_DEFAULTS, withThreePhase } from "./draw-three-phase.ts";
import { withTransactions } from "./draw-transactions.ts";
import { withFairness, withGroups, withUniqueKeys, withWork, withWorkerOutages } from "./draw-work.ts";
import { withWriteErrors } from "./draw-write-errors.ts";
import { pick } from "./pick.ts";
import type { ClusterPlan, Plan } from "./plan.ts";
import type { WorkloadPlan } from "./workload-plan.ts";

/** Settings that override the random choices. */
export interface PlanOptions {
  readonly engine?: string;
  /** The size of the phase 2 quorum, capped at the number of members. */
  readonly phase2Quorum?: number;
  readonly members?: number;
  /** The duration of the fault phase, in ms. */
  readonly durationMs?: number;
  /**
   * Enables only these kinds of member faults. An empty list disables member faults. Client faults are not affected.
   */
  readonly faults?: readonly FaultKind[];
  /** Keeps only the generated faults at these indexes. Used to shrink a failure. */
  readonly keep?: readonly number[];
  /** Runs client processes that use the recipes, instead of key-value clients. */
  readonly recipes?: boolean;
  /** Runs client processes that use queues, tasks and schedules. Set at most one workload option. */
  readonly work?: boolean;
  /** Runs client processes that use distributed transactions. Set at most one workload option. */
  readonly transactions?: boolean;
  /** Runs client processes that use three-phase commit. Set at most one workload option. */
  readonly threePhase?: boolean;
  /** Runs client processes that use durable steps. Set at most one workload option. */
  readonly steps?: boolean;
  /** Runs client processes that use `perKey.fair`. Set at most one workload option. */
  readonly fairness?: boolean;
  /** Runs client processes that use `unavailable()`. Set at most one workload option. */
  readonly outages?: boolean;
  /** Runs client processes that use unique keys. Set at most one workload option. */
  readonly unique?: boolean;
  /** Runs client processes whose tasks have groups. Set at most one workload option. */
  readonly groups?: boolean;
  /** Runs client processes that call the owners of partitions. Set at most one workload option. */
  readonly routing?: boolean;
  /** Runs client processes that call entities. Set at most one workload option. */
  readonly entities?: boolean;
}

/**
 * Durations of the fault phase, in ms. For the same CPU time, many short runs find more bugs than a few long ones,
 * because the configuration matters more than the duration. Leases need the longer runs, because TTLs are whole
 * seconds.
 */
const DURATIONS_MS = [1_000, 1_500, 2_000, 2_000, 3_000, 3_000, 4_000, 5_000, 8_000, 15_000];
const KIB = 1024;
const MIB = 1024 * KIB;

export function drawPlan(seed: number, overrides: PlanOptions = {}): Plan {
  const options = { ...defaultsOf(seed, overrides), ...overrides };
  // Each part of the plan has its own PRNG stream, so an added draw in one part does not shift the random numbers of
  // the others.
  const clusterRandom = new SeededRandom(seed ^ 0x636c7573);
  const workloadRandom = new SeededRandom(seed ^ 0x776f726b);
  const faultRandom = new SeededRandom(seed ^ 0x6661756c);
  const drawn = drawCluster(clusterRandom, options);
  const phase2Quorum = drawPhase2Quorum(new SeededRandom(seed ^ 0x71756f72), drawn, options);
  const cluster = withFastPaths(seed, { ...drawn, phase2Quorum });
  const drawnMs = pick(workloadRandom, DURATIONS_MS);
  const addClients = clientWorkloadOf(options);
  const durationMs = addClients === null ? (options.durationMs ?? drawnMs) : recipeDurationMs(seed, options.durationMs);
  const { members, electionMs } = cluster;
  const faults = drawFaults(faultRandom, { members, durationMs, electionMs, only: options.faults ?? null });
  const plan = { seed, durationMs, cluster, workload: drawWorkload(workloadRandom), faults, recipes: null };
  const isUnconstrained =
    (options.faults ?? options.members ?? options.durationMs ?? options.phase2Quorum) === undefined;
  let whole: Plan = plan;
  if (addClients !== null) whole = withWriteErrors(addClients(plan));
  else if (isUnconstrained && drawsRepeatedPauses(seed)) whole = withRepeatedPauses(plan);
  else if (isUnconstrained && drawsOutages(seed)) whole = withOutages(plan);
  else if (isUnconstrained && drawsThinLinks(seed)) whole = withThinLinks(plan);
  if (addClients === withRecipes || addClients === withRouting || addClients === withEntities)
    whole = withLateRequests(whole);
  return options.keep === undefined ? whole : withFaults(whole, options.keep);
}

function defaultsOf(seed: number, { threePhase, steps, entities }: PlanOptions): PlanOptions {
  if (entities === true) return entityDefaults(seed);
  if (threePhase === true) return THREE_PHASE_DEFAULTS;
  return steps === true ? stepsDefaults(seed) : {};
}

function clientWorkloadOf(options: PlanOptions): ((plan: Plan) => Plan) | null {
  const { recipes, work, transactions, threePhase, steps, fairness, outages, unique, groups, routing } = options;
  if (options.entities === true) return withEntities;
  if (routing === true) return withRouting;
  if (groups === true) return withGroups;
  if (unique === true) return withUniqueKeys;
  if (outages === true) return withWorkerOutages;
  if (fairness === true) return withFairness;
  if (steps === true) return withSteps;
  if (recipes === true) return withRecipes;
  if (threePhase === true) return withThreePhase;
  if (work === true) return withWork;
  return transactions === true ? withTransactions : null;
}

/** Returns the number of faults that `keep` can select from. Member faults are numbered first, then client faults. */
export function faultCount({ faults, recipes }: Plan): number {
  return faults.length + (recipes?.faults.length ?? 0);
}

function withFaults(plan: Plan, keep: readonly number[]): Plan {
  const { faults, recipes } = plan;
  return {
    ...plan,
    faults: faults.filter((_, at) => keep.includes(at)),
    recipes:
      recipes === null
        ? null
        : { ...recipes, faults: recipes.faults.filter((_, at) => keep.includes(faults.length + at)) },
  };
}

/**
 * Returns the size of the phase 2 quorum, or null for a majority. Always returns null if the engine does not support
 * flexible quorums. Otherwise uses the size in the options, or picks a random size in a quarter of the runs.
 */
function drawPhase2Quorum(
  random: SeededRandom,
  { engine, members }: Pick<ClusterPlan, "engine" | "members">,
  { phase2Quorum }: PlanOptions,
): number | null {
  if (engines.get(engine)?.flexibleQuorums !== true) return null;
  if (phase2Quorum !== undefined) return Math.min(phase2Quorum, members);
  return random.bernoulli(0.25) ? 1 + random.below(members) : null;
}

function drawCluster(random: SeededRandom, options: PlanOptions): Omit<ClusterPlan, "phase2Quorum" | keyof FastPaths> {
  const withProbability = (probability: number): boolean => random.bernoulli(probability);
  const members = options.members ?? pick(random, [1, 2, 3, 3, 3, 3, 3, 4, 5, 5]);
  // Other times, such as the heartbeat interval and fault durations, scale with the election timeout, so a shorter
  // election timeout covers the same behaviour in less time.
  const electionMs = pick(random, [150, 300, 300, 300, 1_000]);
  const heartbeatMs = electionMs / pick(random, [5, 10]);
  const snapshots = withProbability(0.7);
  const smallMessages = withProbability(0.5);
  return {
    engine: options.engine ?? "raft",
    members,
    electionMs,
    heartbeatMs,
    leaseReads: withProbability(0.5),
    priorities: withProbability(0.2),
    snapshotCount: snapshots ? 5 + random.below(withProbability(0.5) ? 30 : 300) : 100_000,
    snapshotCatchupEntries: withProbability(0.7) ? random.below(30) : 5_000,
    historyBudgetBytes: withProbability(0.3) ? 2 * KIB + random.below(30 * KIB) : 0,
    quotaBytes: withProbability(0.1) ? 8 * KIB + random.below(16 * KIB) : 64 * MIB,
    watchProgressIntervalMs: 100 + random.below(1_000),
    tuning: {
      tickMs: heartbeatMs / pick(random, [1, 2]),
      segmentBytes: pick(random, [4, 8, 16, 64, 256]) * KIB,
      snapshotLogBytes: withProbability(0.2) ? 8 * KIB + random.below(64 * KIB) : 64 * MIB,
      catchUpBytes: withProbability(0.3) ? random.below(8 * KIB) : 64 * MIB,
      snapshotChunkBytes: withProbability(0.5) ? KIB + random.below(8 * KIB) : MIB,
      snapshotResendMs: pick(random, [50, 2_000]),
      maxMessageBytes: smallMessages ? 100 + random.below(2_000) : MIB,
      maxInflightMessages: withProbability(0.5) ? 1 + random.below(8) : 512,
      maxInflightBytes: withProbability(0.3) ? KIB + random.below(8 * KIB) : 32 * MIB,
      maxUncommittedBytes: withProbability(0.2) ? 2 * KIB + random.below(16 * KIB) : 128 * MIB,
      commitNoticeMs: pick(random, [0, 2, 2, 20, 60]),
      maxPendingCommands: withProbability(0.15) ? 3 + random.below(10) : 50_000,
      callTimeoutMs: pick(random, [500, 5_000]),
      links: withProbability(0.7) ? drawLinks(random, electionMs) : {},
    },
    chunking: withProbability(0.3),
    minDelayMs: 0.1,
    maxDelayMs: Math.min(pick(random, [0.5, 2, 2, 10, 50]), electionMs / 20),
    writeMs: pick(random, [0.05, 0.2, 1]),
    syncMs: pick(random, [0.5, 2, 10]),
  };
}

/**
 * Scales the link timeouts with the election timeout, as the defaults do. Otherwise a short run would end before a dead
 * connection is detected.
 */
function drawLinks(random: SeededRandom, electionMs: number): Partial<TransportLimits> {
  return {
    pingIntervalMs: electionMs,
    maxMissedPings: 2 + random.below(3),
    connectTimeoutMs: electionMs,
    handshakeTimeoutMs: 2 * electionMs,
    maxRetryMs: electionMs,
  };
}

function drawWorkload(random: SeededRandom): WorkloadPlan {
  const withProbability = (probability: number): boolean => random.bernoulli(probability);
  const weight = (probability: number, max: number): number =>
    withProbability(probability) ? 1 + random.below(max) : 0;
  return {
    clients: 2 + random.below(5),
    thinkMs: pick(random, [15, 40, 100, 200, 400]),
    keys: pick(random, [1, 3, 10, 30]),
    valueBytes: pick(random, [8, 8, 60, 600]),
    mix: {
      put: 4 + random.below(6),
      get: 2 + random.below(6),
      range: weight(0.5, 2),
      history: weight(0.4, 2),
      serializable: weight(0.4, 3),
      deleteRange: weight(0.5, 2),
      compareAndSet: weight(0.6, 4),
      multi: weight(0.6, 3),
      compact: weight(0.4, 1),
    },
    patienceMs: pick(random, [300, 1_000, 3_000, 8_000]),
    watchers: withProbability(0.6) ? 1 + random.below(2) : 0,
    readers: withProbability(0.4) ? 1 : 0,
    leaseholders: withProbability(0.5) ? 1 + random.below(2) : 0,
    leaseSteps: 12,
    lockers: withProbability(0.4) ? 2 : 0,
  };
}
