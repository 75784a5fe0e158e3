/**
 * A minimal quorum commits entries. One of its members then loses them from its disk and is partitioned with the
 * members that never had them. Together they would form a quorum if the damaged member's vote counted.
 */
import { majority } from "../../membership.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function lostAcknowledgements(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const others = context.votersExcept(leader);
  const holders = others.slice(0, majority(others.length + 1) - 1);
  const [damaged] = holders;
  if (damaged === undefined) return;
  for (const id of context.peersOf(leader)) if (!holders.includes(id)) cluster.cutBetween(leader, id);
  for (let i = 1 + random.below(4); i > 0; i--) context.propose(leader, random.below(200));
  cluster.run(random.between(5, 100));
  for (const id of [leader, ...holders]) if (id !== damaged) cluster.isolate(id);
  context.damage(damaged);
  context.reportLinkLost(leader);
  context.runInSteps(random.between(500, 3_000), 20, () => {
    const currentLeader = context.runningLeader();
    if (currentLeader !== 0n && random.bernoulli(0.1)) context.propose(currentLeader, 1);
    context.readFromLeaders();
  });
  cluster.heal();
}
