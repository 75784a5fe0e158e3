/**
 * Delays responses to a member until after it has restarted and sent the same requests again. If request IDs restart
 * from 1 in each incarnation, a stale response is mistaken for a current one (etcd-io/etcd#20418).
 */
import { isInCategory } from "../message-categories.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function preRestartResponses(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const target = context.randomElement(context.ids);
  const delayMs = random.between(50, 600);
  let restarted = false;
  // Messages that announce the leader are not delayed, so that the restarted member can find it.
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
  context.runInSteps(delayMs + 100, 15, () => {
    const currentLeader = context.runningLeader();
    if (currentLeader !== 0n && random.bernoulli(0.4)) context.propose(currentLeader, 1);
    if (random.bernoulli(0.4)) read();
  });
}
