/**
 * A deposed leader rejoins with a conflicting log tail and crashes while that tail is being replaced. After the restart
 * it may receive a batch that ends before the stale tail, together with a higher commit index. It must not commit that
 * tail (Raft paper, figure 2: commit no further than the last new entry).
 */
import type { ScenarioContext } from "../scenario-context.ts";

export function crashDuringTruncation(context: ScenarioContext): void {
  const { random, cluster } = context;
  const oldLeader = context.stabilize();
  if (oldLeader === 0n) return;
  // The followers receive the entries but their acknowledgements are lost, so the old leader cannot commit
  // the entries.
  for (const id of context.peersOf(oldLeader)) cluster.network.cutOneWay(id, oldLeader);
  for (let i = 1 + random.below(6); i > 0; i--) context.propose(oldLeader, random.below(900));
  cluster.run(2 * cluster.network.maxDelayMs + random.between(1, 20));
  cluster.isolate(oldLeader);
  if (cluster.engine(oldLeader).status.role !== "leader") return;
  for (let i = 1 + random.below(4); i > 0; i--) context.propose(oldLeader, random.below(100));
  cluster.run(5);
  context.reportLinkLost(oldLeader);
  const isReplaced = (): boolean => {
    const { leader } = cluster;
    return leader !== oldLeader && leader !== 0n && cluster.engine(leader).status.settled;
  };
  if (!context.waitFor(isReplaced, 4_000)) return;
  for (let i = random.below(4); i > 0; i--) context.propose(cluster.leader, random.below(400));
  const member = cluster.member(oldLeader);
  member.diskDelayMs = random.bernoulli(0.7) ? Number.POSITIVE_INFINITY : random.between(20, 200);
  cluster.heal();
  cluster.run(random.between(5, 400));
  cluster.crash(oldLeader, random.bernoulli(0.5) ? "keepRandomPrefix" : "discard");
  member.diskDelayMs = 1;
  cluster.start(oldLeader);
  cluster.run(random.between(100, 600));
}
