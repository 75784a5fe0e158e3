/**
 * Sets up a stale read. The leader is partitioned or paused and does not know that it has been replaced, while the
 * other members are notified that its link is down. The scenario then writes through the new leader and reads from
 * every member that considers itself the leader.
 */
import type { ScenarioContext } from "../scenario-context.ts";

export function staleLeader(context: ScenarioContext): void {
  const { random, cluster } = context;
  const { leader } = cluster;
  if (leader === 0n) return;
  // 0: pause the leader. 1: cut its outgoing links. 2 and 3: isolate it.
  const kind = random.below(4);
  if (kind === 0) cluster.pause(leader);
  else if (kind === 1) for (const id of context.ids) cluster.network.cutOneWay(leader, id);
  else cluster.isolate(leader);
  if (random.bernoulli(0.3)) cluster.transfer(leader, 0n);
  for (const id of context.ids) {
    if (random.bernoulli(0.9)) cluster.feed(id, { type: "linkLost", peer: leader });
    if (id !== leader && random.bernoulli(0.1)) cluster.restart(id);
  }
  const maxIntervalMs = random.between(1, 80);
  for (let i = 0; i < 40; i++) {
    const currentLeader = context.runningLeader();
    if (currentLeader !== 0n) context.propose(currentLeader, 1);
    cluster.run(random.between(0, maxIntervalMs));
    // Unpause the old leader without delivering its queued inputs, so that the read reaches it first.
    if (kind === 0 && i > 5 && random.bernoulli(0.1)) cluster.member(leader).paused = false;
    context.readFromLeaders();
  }
  if (kind === 0) cluster.resume(leader);
  if (random.bernoulli(0.8)) cluster.heal();
}
