/**
 * Isolates the leader, then restarts the followers that granted its lease and prompts them to hold an early election.
 * This detects a follower that forgets, on restart, its promise not to elect another leader during the lease.
 */
import type { ScenarioContext } from "../scenario-context.ts";

export function leaseAfterRestart(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  cluster.isolate(leader);
  const others = context.peersOf(leader);
  for (const id of others) if (random.bernoulli(0.9)) cluster.restart(id);
  // A link that comes up prompts a member without a leader to start an election before its timeout.
  for (const a of others) {
    for (const b of others) if (a !== b) cluster.feed(a, { type: "linkUp", peer: b });
  }
  context.runInSteps(random.between(300, 1300), 8, () => {
    const currentLeader = context.runningLeader();
    if (currentLeader !== 0n && currentLeader !== leader && random.bernoulli(0.2)) context.propose(currentLeader, 1);
    if (random.bernoulli(0.3)) context.readFromLeaders();
  });
  if (random.bernoulli(0.8)) cluster.heal();
}
