/** Generates the plan of the workload for queues, tasks and schedules, from its own PRNG stream. */

import { SeededRandom } from "../../../server/consensus/random.ts";
import { drawClientProcesses, withClientProcesses } from "./draw-recipes.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";
import type { RecipePlan } from "./recipe-plan.ts";
import { type WorkPlan, workNames } from "./work-plan.ts";

/** Larger than the 64 KiB above which a message is split into chunks. */
const LARGE_BYTES = 70_000;
/** So many clients that a message wakes only some of them. */
const FLEET = { minClients: 8, maxClients: 10 };

function hasFleet({ seed }: Plan): boolean {
  return seed % 16 === 13;
}

/** Adds client processes that use queues, tasks and schedules to a plan. */
export function withWork(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x71756575);
  if (hasFleet(plan)) return withFleet(plan, random);
  // Use longer pauses than for recipes: each client both sends and receives, and each message takes several
  // transactions.
  const pace = { thinkMs: pick(random, [100, 300, 1_000]), holdMs: pick(random, [2, 20, 100, 300]) };
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: workNames, maxClients: 3 });
  const recipes = { ...programs, ...pace, work: { ...drawWork(random), batches: plan.seed % 8 === 3 } };
  if (plan.seed % 8 === 6) return withClientProcesses(plan, withBursts(withEagerStarts(recipes)));
  return withClientProcesses(plan, plan.seed % 4 === 2 ? withEagerStarts(recipes) : recipes);
}

/** Adds a fleet whose load is light, so that most workers are idle when a partition's owner fails. */
function withFleet(plan: Plan, random: SeededRandom): Plan {
  const names = [pick(random, ["tasks", "queue", "lines"] as const)];
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, { names, ...FLEET });
  const work = { ...drawWork(random), consumerLifeMs: 20_000, batches: false };
  return withClientProcesses(plan, { ...programs, thinkMs: 2_000, holdMs: pick(random, [2, 100, 300]), work });
}

/** Adds client processes that share a task type with `perKey.fair`. Its handlers take longer than an admission. */
export function withFairness(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x66616972);
  const clients = hasFleet(plan) ? FLEET : { maxClients: 3 };
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: ["tenants"], ...clients });
  const work = { ...drawWork(random), capacity: pick(random, [1, 2]), batches: false };
  const cluster = { ...plan.cluster, watchPaceMsPerWatcher: null };
  return withClientProcesses(
    { ...plan, cluster },
    { ...programs, thinkMs: hasFleet(plan) ? 2_000 : 300, holdMs: 300, work },
  );
}

/** Adds client processes whose workers are unavailable now and then. */
export function withWorkerOutages(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x646f776e);
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: ["outages"], maxClients: 3 });
  const work = { ...drawWork(random), batches: false };
  return withClientProcesses(plan, { ...programs, thinkMs: 100, holdMs: pick(random, [5, 50, 300]), work });
}

/** Adds client processes that compete for unique keys. */
export function withUniqueKeys(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x756e6971);
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: ["unique"], maxClients: 3 });
  const work = { ...drawWork(random), batches: false, eagerStart: random.bernoulli(0.5) };
  return withClientProcesses(plan, { ...programs, thinkMs: 100, holdMs: pick(random, [5, 100, 500]), work });
}

/** Adds client processes whose tasks have groups. */
export function withGroups(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x67727073);
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: ["groups"], maxClients: 3 });
  const work = { ...drawWork(random), batches: false };
  return withClientProcesses(plan, { ...programs, thinkMs: 100, holdMs: pick(random, [5, 50, 200]), work });
}

/** Adjusts a plan so that eager starts occur. They need a worker that has nothing else to claim. */
export function withEagerStarts(plan: RecipePlan): RecipePlan {
  const { recipes, thinkMs, holdMs, work } = plan;
  if (work === null) return plan;
  return {
    ...plan,
    recipes: recipes.includes("tasks") ? recipes : ["tasks", ...recipes.slice(1)],
    thinkMs: Math.min(thinkMs, 300),
    holdMs: Math.min(holdMs, 20),
    work: { ...work, eagerStart: true, sharedIds: Math.min(work.sharedIds, 0.3), featureShare: 0.1 },
  };
}

/** Adjusts a plan so that clients submit several tasks at once. The larger bursts exceed a worker's free handlers. */
function withBursts(plan: RecipePlan): RecipePlan {
  return plan.work === null ? plan : { ...plan, work: { ...plan.work, capacity: 4, burst: 6 } };
}

function drawWork(random: SeededRandom): Omit<WorkPlan, "batches"> {
  return {
    lanes: pick(random, [1, 2, 4]),
    keys: 1 + random.below(3),
    attempts: pick(random, [2, 5, 5]),
    visibilityMs: pick(random, [null, null, 150, 600]),
    prefetch: pick(random, [1, 3, 16]),
    capacity: pick(random, [1, 2, 4]),
    eagerStart: false,
    failing: pick(random, [0, 0.1, 0.3]),
    retryMs: pick(random, [0, 30, 400]),
    sharedIds: pick(random, [0, 0.3, 0.8]),
    featureShare: 0.4,
    maxLength: pick(random, [null, null, 6]),
    ballast: random.bernoulli(0.1) ? LARGE_BYTES : random.below(100),
    consumerLifeMs: 6_000,
  };
}
