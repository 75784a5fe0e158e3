/**
 * Transfers leadership while reads are in flight, and delays the transfer message. It may arrive after the leader has
 * aborted the transfer, and the leader does not learn of the election that follows.
 */
import { isInCategory } from "../message-categories.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function delayedTransfer(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const target = random.bernoulli(0.9) ? context.randomElement([leader, ...context.votersExcept(leader)]) : 0n;
  const delayMs = random.bernoulli(0.3) ? random.between(0, 200) : random.between(950, 2200);
  let deliveredAt = Number.POSITIVE_INFINITY;
  cluster.network.extraDelayMs = (from, _to, { type }) => {
    if (!isInCategory("transfer", type)) return 0;
    if (from === leader) deliveredAt = Math.min(deliveredAt, cluster.time + delayMs);
    return delayMs;
  };
  cluster.transfer(leader, target);
  context.runInSteps(1000 + delayMs, 20, () => {
    const currentLeader = context.runningLeader();
    for (const id of context.randomSubset(context.ids, 0.1)) if (context.isRunning(id)) cluster.read(id);
    if (currentLeader !== 0n && random.bernoulli(0.2)) context.propose(currentLeader, 1);
    // Cut the links to the leader just before the target receives the message, so that the leader misses the election.
    if (cluster.time > deliveredAt - 40 && cluster.network.cutLinks.size === 0) {
      for (const id of context.peersOf(leader)) {
        cluster.network.cutOneWay(id, leader);
        if (id !== target && random.bernoulli(0.5)) cluster.network.cutOneWay(leader, id);
      }
    }
    context.readFromLeaders();
  });
  if (random.bernoulli(0.8)) cluster.heal();
}
