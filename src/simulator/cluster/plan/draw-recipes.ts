/** Generates the plan of the recipes workload. It has its own PRNG stream, separate from that of the cluster plan. */

import { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "./pick.ts";
import type { ClusterPlan, Plan } from "./plan.ts";
import {
  type ClientFault,
  type ClientFaultKind,
  type DatabaseFaultKind,
  type OperationName,
  type RecipePlan,
  recipeNames,
} from "./recipe-plan.ts";

/**
 * The maximum relative clock drift. With a larger drift, a session could expire on the cluster before it expires on its
 * client.
 */
const CLOCK_DRIFT = 0.0099;
const DURATIONS_MS = [3_000, 4_000, 4_000, 6_000, 8_000, 12_000];

interface Profile {
  readonly probability: number;
  readonly weight: number;
  readonly forMs: readonly [number, number];
  /** Set if `forMs` is in session TTLs instead of ms. */
  readonly inTtls?: true;
  readonly amount?: readonly [number, number];
}

type DrawnKind = Exclude<
  ClientFaultKind,
  DatabaseFaultKind | "appliedWithError" | "quotaExceeded" | "lateRequests" | "cutAtDecision" | "splitAtRecord"
>;

const profiles: { readonly [kind in DrawnKind]: Profile } = {
  crash: { probability: 0.4, weight: 2, forMs: [10, 2_000] },
  kill: { probability: 0.5, weight: 2, forMs: [10, 2_000] },
  pause: { probability: 0.6, weight: 4, forMs: [0.02, 2.5], inTtls: true },
  freeze: { probability: 0.3, weight: 2, forMs: [0.02, 2.5], inTtls: true },
  cutOff: { probability: 0.6, weight: 4, forMs: [0.05, 2.5], inTtls: true },
  slowWay: { probability: 0.4, weight: 3, forMs: [0.1, 3], inTtls: true, amount: [5, 2_500] },
  resetWays: { probability: 0.4, weight: 2, forMs: [0, 0] },
  forgottenWays: { probability: 0.3, weight: 2, forMs: [0, 0] },
  clockRate: { probability: 0.3, weight: 1, forMs: [2_000, 10_000], amount: [1 - CLOCK_DRIFT, 1 + CLOCK_DRIFT] },
};

/**
 * Returns the duration of the fault phase in ms. It is longer than in key-value runs, because session TTLs are whole
 * seconds and sessions need time to expire.
 */
export function recipeDurationMs(seed: number, override: number | undefined): number {
  return override ?? pick(new SeededRandom(seed ^ 0x64757261), DURATIONS_MS);
}

/** Adds client processes that use the recipes to a plan. */
export function withRecipes(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x72656369);
  return withClientProcesses(
    plan,
    drawClientProcesses(random, plan.cluster, plan.durationMs, { names: recipeNames, maxClients: 5 }),
  );
}

/** Adds client processes that own partitions and call each other. */
export function withRouting(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x726f7574);
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: ["routing"], maxClients: 4 });
  return withClientProcesses(plan, { ...programs, thinkMs: 150, holdMs: pick(random, [5, 50, 300]) });
}

/**
 * Replaces the plan's key-value clients with client processes that run the library. Also sets a large quota and limits
 * the members' clock drift.
 */
export function withClientProcesses(plan: Plan, recipes: RecipePlan): Plan {
  return {
    ...plan,
    // Use a large quota. A full cluster rejects writes, which is not what this workload tests.
    cluster: { ...plan.cluster, quotaBytes: 64 << 20 },
    workload: { ...plan.workload, clients: 0, watchers: 0, readers: 0, leaseholders: 0, lockers: 0 },
    faults: plan.faults.map((fault) =>
      fault.kind === "clockRate" ? { ...fault, amount: clampClockRate(fault.amount) } : fault,
    ),
    recipes,
  };
}

/** Clamps a member's clock rate, because the cluster plan allows more drift than sessions tolerate. */
function clampClockRate(rate: number): number {
  return 1 + Math.max(-CLOCK_DRIFT, Math.min(CLOCK_DRIFT, rate - 1));
}

interface ClientDrawOptions {
  /** The operations to choose from. Every client runs all of the chosen ones. */
  readonly names: readonly OperationName[];
  /** Default 2. */
  readonly minClients?: number;
  readonly maxClients: number;
}

export function drawClientProcesses(
  random: SeededRandom,
  { members, electionMs }: ClusterPlan,
  durationMs: number,
  { names, minClients = 2, maxClients }: ClientDrawOptions,
): RecipePlan {
  const share = random.between(0.15, 0.7);
  const drawn = names.filter(() => random.bernoulli(share));
  const minTtlSeconds = Math.ceil((1.5 * electionMs) / 1_000);
  const programs = minClients + random.below(maxClients - minClients + 1);
  const ttlMs = 1_000 * (minTtlSeconds + random.below(3));
  return {
    programs,
    recipes: drawn.length === 0 ? [pick(random, names)] : drawn,
    names: 1 + random.below(2),
    ttlMs,
    thinkMs: pick(random, [30, 150, 500]),
    holdMs: pick(random, [5, 50, 300, 2_000]),
    impatience: pick(random, [0, 0.2, 0.6]),
    compacts: random.bernoulli(0.4),
    store: {
      timeoutMs: pick(random, [500, 2_000, 5_000]),
      dialTimeoutMs: pick(random, [200, 2_000]),
      dialStaggerMs: pick(random, [50, 250]),
      firstBackOffMs: pick(random, [5, 50]),
      longestBackOffMs: pick(random, [200, 2_000]),
      watchSilenceMs: pick(random, [1_000, 3_000, 10_000]),
    },
    keepalive: { timeMs: pick(random, [500, 3_000]), timeoutMs: pick(random, [300, 1_500]) },
    work: null,
    transactions: null,
    faults: drawClientFaults(random, { programs, members, ttlMs, durationMs }),
  };
}

interface FaultDrawOptions {
  readonly programs: number;
  readonly members: number;
  readonly ttlMs: number;
  readonly durationMs: number;
}

function drawClientFaults(
  random: SeededRandom,
  { programs, members, ttlMs, durationMs }: FaultDrawOptions,
): ClientFault[] {
  const all = Object.keys(profiles) as DrawnKind[];
  const weightedKinds = all.flatMap((kind) => {
    const { probability, weight } = profiles[kind];
    return random.bernoulli(probability) ? Array.from({ length: weight }, () => kind) : [];
  });
  const pauseMs = random.between(100, 1_500);
  const faults: ClientFault[] = [];
  if (weightedKinds.length === 0) return faults;
  for (let at = random.between(0, 500); ;) {
    at += random.between(0, 2 * pauseMs);
    if (at >= durationMs) return faults;
    const kind = pick(random, weightedKinds);
    const { forMs, inTtls, amount } = profiles[kind];
    faults.push({
      kind,
      at,
      forMs: random.between(...forMs) * (inTtls === true ? ttlMs : 1),
      target: random.below(programs),
      // 40% of the faults affect the links to all members.
      members: random.bernoulli(0.4) ? 2 ** 16 - 1 : 1 + random.below(2 ** members - 1),
      amount: amount === undefined ? 0 : random.between(...amount),
    });
  }
}
