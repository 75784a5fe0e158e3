/** Generates the plan of the workload for durable steps, from its own PRNG stream. */

import { SeededRandom } from "../../../server/consensus/random.ts";
import type { RunCacheLimits } from "../../../work/tasks/worker/shared/run-cache.ts";
import { drawClientProcesses, withClientProcesses } from "./draw-recipes.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";
import { SCENARIOS, type StepsPlan } from "./steps-plan.ts";

/** Larger than the 32 KiB above which an archive or a child's result is written in a separate request. */
const LARGE_BYTES = 34_000;
/** Every third seed runs a group of scenarios instead of random scripts, so any 15 consecutive seeds run them all. */
const SCENARIO_PERIOD = 3;
const SCENARIO_GROUPS = 5;
/** Tests and the mutation suite depend on the plans of the seeds up to this one. */
const LAST_PINNED_SEED = 2_000;

/** Steps use only the `Store` interface, so most runs save time with a single member. */
export function stepsDefaults(seed: number): { readonly members: number; readonly durationMs: number } {
  const random = new SeededRandom(seed ^ 0x7369_7a65);
  return { members: random.bernoulli(0.1) ? 3 : 1, durationMs: pick(random, [2_500, 3_000, 4_000]) };
}

/** Has space for about 2 runs, or for as many as a worker keeps. */
export function runCacheOf(seed: number): RunCacheLimits {
  return {
    stayMs: seed % 5 === 0 ? 0 : 200,
    minSteps: 1,
    maxAgeMs: seed % 2 === 0 ? 1_000 : 60_000,
    maxBytes: seed % 3 === 1 ? 100_000 : 1_500_000,
  };
}

/** Adds client processes that run workflows to a plan. */
export function withSteps(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x7374_6570);
  const drawn = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: ["workflows"], maxClients: 3 });
  const maxShiftMs = pick(random, [0, 50, 1_000]);
  const group = Math.floor(plan.seed / SCENARIO_PERIOD) % SCENARIO_GROUPS;
  const startOf = (at: number): number => Math.floor((at * SCENARIOS.length) / SCENARIO_GROUPS);
  const recipes = [plan.seed % SCENARIO_PERIOD === 0 ? "scenarios" : "workflows"] as const;
  const steps: StepsPlan = {
    scenarios: SCENARIOS.slice(startOf(group), startOf(group + 1)),
    atOnce: pick(random, [2, 3, 5]),
    capacity: pick(random, [1, 2, 4]),
    eagerStart: plan.seed % 2 === 0,
    ...(plan.seed > LAST_PINNED_SEED && plan.seed % 7 < 3 && { totalConcurrency: 1 + (plan.seed % 7) }),
    attempts: pick(random, [1, 2, 4]),
    ...(plan.seed > LAST_PINNED_SEED && plan.seed % 4 < 2 && { localBackoffMs: plan.seed % 8 < 4 ? 0 : 1_000 }),
    failing: pick(random, [0.05, 0.2, 0.4]),
    cancelling: pick(random, [0, 0.2, 0.6]),
    keyed: pick(random, [0, 0, 0.5]),
    rewinding: plan.seed % 5 === 4 ? 0.6 : 0,
    ...(plan.seed > LAST_PINNED_SEED && plan.seed % 11 < 5 && { runCache: runCacheOf(plan.seed) }),
    featureShare: 0.25,
    waitMs: pick(random, [30, 200, 600]),
    ballast: random.bernoulli(0.08) ? LARGE_BYTES : 0,
    wallShiftsMs: Array.from({ length: drawn.programs }, () => random.between(-1, 1) * maxShiftMs),
  };
  const pace = { thinkMs: pick(random, [150, 300]), holdMs: pick(random, [2, 30, 200]) };
  return withClientProcesses(
    { ...plan, cluster: { ...plan.cluster, chunking: false } },
    { ...drawn, ...pace, recipes, steps },
  );
}
