/** Generates the plan of the entities workload, from its own PRNG stream. */

import { SeededRandom } from "../../../server/consensus/random.ts";
import { drawClientProcesses, withClientProcesses } from "./draw-recipes.ts";
import { drawCutAtDecision } from "./draw-transactions.ts";
import type { EntityPlan } from "./entity-plan.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";

/** Entities use only the `Store` interface, so most runs save time with a single member. */
export function entityDefaults(seed: number): { readonly members: number; readonly durationMs: number } {
  const random = new SeededRandom(seed ^ 0x656e_737a);
  return { members: random.bernoulli(0.15) ? 3 : 1, durationMs: pick(random, [3_000, 4_000, 6_000]) };
}

/** Adds client processes that call entities to a plan. */
export function withEntities(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x656e_7469);
  const drawn = drawClientProcesses(random, plan.cluster, plan.durationMs, { names: ["entities"], maxClients: 3 });
  const maxShiftMs = pick(random, [0, 50, 500, 2_000]);
  const entities: EntityPlan = {
    accounts: pick(random, [1, 2, 4]),
    atOnce: pick(random, [2, 4]),
    transfers: pick(random, [0, 0.1, 0.3]),
    annexMs: pick(random, [2, 10]),
    wallShiftsMs: Array.from({ length: drawn.programs }, () => random.between(-1, 1) * maxShiftMs),
  };
  const cutsDecision = entities.transfers > 0 && random.bernoulli(0.5);
  const faults = [...drawn.faults, ...(cutsDecision ? [drawCutAtDecision(random, drawn, plan.durationMs)] : [])];
  faults.sort((a, b) => a.at - b.at);
  const thinkMs = pick(random, [150, 500]);
  return withClientProcesses(plan, { ...drawn, thinkMs, compacts: random.bernoulli(0.7), entities, faults });
}
