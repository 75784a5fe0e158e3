/**
 * Maps seeds to checks for mutation testing. The lowest seeds select the exhaustive runs, and all others a randomized
 * run.
 */
import { Explorer } from "./explorer.ts";
import { twoPhasePlans } from "./plans.ts";
import { nonTerminatingStates } from "./progress.ts";
import { runSwarm } from "./swarm.ts";
import { quickBounds } from "./three-phase/bounds.ts";
import { explore } from "./three-phase/explore.ts";

/** Returns the violated property with a counterexample, or null if there is no violation. */
export function runProtocolSeed(seed: number): { readonly property: string; readonly message: string } | null {
  const bounds = quickBounds[seed - 1];
  if (bounds !== undefined) return explore(bounds).violation;
  const plan = twoPhasePlans[seed - 1 - quickBounds.length];
  if (plan === undefined) return runSwarm(seed).failure;
  const explorer = new Explorer(plan);
  const { violation, states } = explorer.run();
  if (violation !== null) {
    const { property, description, steps } = violation;
    return { property, message: `${description} (state ${states} of ${plan.name})\n${steps.join("\n")}` };
  }
  const [first] = plan.graph ? nonTerminatingStates(explorer) : [];
  if (first === undefined) return null;
  return { property: "termination", message: `${plan.name}\n${explorer.traceTo(first).join("\n")}` };
}
