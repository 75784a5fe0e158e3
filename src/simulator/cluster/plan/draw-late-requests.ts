/**
 * Adds the fault of `client-processes/late-requests.ts` to half of the plans. It has its own PRNG stream, so it does not
 * change a seed's other faults.
 */
import { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";
import type { ClientFault } from "./recipe-plan.ts";

export function withLateRequests(plan: Plan): Plan {
  const { recipes, durationMs } = plan;
  const random = new SeededRandom(plan.seed ^ 0x6c61_7465);
  if (recipes === null || random.bernoulli(0.5)) return plan;
  const added = Array.from({ length: recipes.programs }, (_, target): ClientFault => {
    const at = random.between(0, durationMs / 2);
    const forMs = random.between(0, durationMs - at);
    return { kind: "lateRequests", at, forMs, target, members: 0, amount: pick(random, [0.05, 0.3]) };
  });
  return { ...plan, recipes: { ...recipes, faults: [...recipes.faults, ...added].sort((a, b) => a.at - b.at) } };
}
