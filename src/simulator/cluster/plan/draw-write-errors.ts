/**
 * Adds the faults of `client-processes/write-errors.ts` to a plan. They have their own PRNG stream, so they do not
 * change a seed's other faults.
 */
import { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";
import type { ClientFault } from "./recipe-plan.ts";

const MAX_DURATION_MS = 1_500;

/** Adds write errors to a plan that has client processes. At least one of them is an `appliedWithError` fault. */
export function withWriteErrors(plan: Plan): Plan {
  const { recipes, durationMs } = plan;
  if (recipes === null) return plan;
  const random = new SeededRandom(plan.seed ^ 0x6e6f_7370);
  const pauseMs = pick(random, [300, 1_500, 6_000]);
  const quotaProbability = pick(random, [0, 0.5]);
  const added: ClientFault[] = [];
  for (let at = random.between(0, durationMs / 2); at < durationMs;) {
    const isFull = added.length > 0 && random.bernoulli(quotaProbability);
    const forMs = random.between(50, MAX_DURATION_MS);
    added.push({
      kind: isFull ? "quotaExceeded" : "appliedWithError",
      at,
      forMs,
      target: random.below(recipes.programs),
      members: 0,
      amount: isFull ? 0 : pick(random, [0.1, 0.4, 1]),
    });
    at += forMs + random.between(0, pauseMs);
  }
  return { ...plan, recipes: { ...recipes, faults: [...recipes.faults, ...added].sort((a, b) => a.at - b.at) } };
}
