/**
 * Answers to a member's former life reach the new one, which asks the same things again: whatever it numbers from one in
 * each life is answered by what was true before (etcd-io/etcd#20418).
 */
import { isInCategory } from "../message-parts.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function preRestartResponses(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const target = context.oneOf(context.ids);
  const delayMs = random.between(50, 600);
  let restarted = false;
  // What shows the new life that there is a leader comes in time.
  cluster.network.extraDelayMs = (_from, to, { type }) =>
    !restarted && to === target && !isInCategory("leadership", type) ? delayMs : 0;
  const read = (): void => {
    if (context.isRunning(target)) cluster.read(target);
  };
  for (let remaining = 1 + random.below(6); remaining > 0; remaining--) {
    read();
    cluster.run(random.between(0, 8));
  }
  cluster.restart(target);
  restarted = true;
  context.inSteps(delayMs + 100, 15, () => {
    const acting = context.actingLeader();
    if (acting !== 0n && random.chance(0.4)) context.propose(acting, 1);
    if (random.chance(0.4)) read();
  });
}
