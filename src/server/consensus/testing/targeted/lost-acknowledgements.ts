/**
 * Entries are committed by a bare quorum, one of which then loses them from its disk and meets those who never had them:
 * together they would be a quorum, if its vote counted.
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
  for (const id of context.othersThan(leader)) if (!holders.includes(id)) cluster.cutBetween(leader, id);
  for (let i = 1 + random.below(4); i > 0; i--) context.propose(leader, random.below(200));
  cluster.run(random.between(5, 100));
  for (const id of [leader, ...holders]) if (id !== damaged) cluster.isolate(id);
  context.damage(damaged);
  context.reportLinkLost(leader);
  context.inSteps(random.between(500, 3_000), 20, () => {
    const acting = context.actingLeader();
    if (acting !== 0n && random.chance(0.1)) context.propose(acting, 1);
    context.readFromLeaders();
  });
  cluster.heal();
}
