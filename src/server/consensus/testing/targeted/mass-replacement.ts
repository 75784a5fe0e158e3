/**
 * Replaces many members in one change. The leader fails when the new members know that the change is complete and the
 * old members do not, so each side uses its own membership and may form a quorum of it. Alternatively, all members
 * crash and must recover the membership from disk.
 */
import type { MemberId } from "../../../../environment.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function massReplacement(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const drawn = context.someOf(context.ids, 0.4);
  const newVoters = drawn.length > 0 ? drawn : [context.randomMember()];
  const { voters } = cluster.engine(leader).status.membership;
  cluster.reconfigure(leader, {
    set: newVoters.filter((id) => !voters.includes(id)).map((id) => ({ id, role: "voter" })),
    remove: voters.filter((id) => !newVoters.includes(id)),
  });
  const old = context.othersThan(leader).filter((id) => !newVoters.includes(id));
  const { lastIndex } = cluster.engine(leader).status;
  const has = (id: MemberId): boolean => context.isRunning(id) && cluster.engine(id).status.lastIndex >= lastIndex;
  context.waitFor(() => old.some(has), 200);
  for (const id of old) if (random.chance(0.8)) cluster.network.cutOneWay(leader, id);
  for (let i = random.below(4); i > 0; i--) context.propose(leader, random.below(100));
  cluster.run(random.between(0, 200));
  if (random.chance(0.4)) crashAll(context);
  else splitOldFromNew(context, leader, newVoters, old);
  context.inSteps(random.between(500, 3_000), 30, () => {
    const acting = context.actingLeader();
    if (acting !== 0n && random.chance(0.3)) context.propose(acting, 1);
    context.readFromLeaders();
  });
  for (const id of context.ids) cluster.start(id);
  cluster.heal();
}

function crashAll({ cluster, random, ids }: ScenarioContext): void {
  for (const id of ids) cluster.crash(id, "some");
  cluster.heal();
  for (const id of ids) if (random.chance(0.9)) cluster.start(id);
}

function splitOldFromNew(
  context: ScenarioContext,
  leader: MemberId,
  newVoters: readonly MemberId[],
  old: readonly MemberId[],
): void {
  const { cluster, random } = context;
  if (random.chance(0.5)) cluster.crash(leader, "some");
  else cluster.isolate(leader);
  for (const one of old) for (const other of newVoters) if (random.chance(0.8)) cluster.cutBetween(one, other);
  context.reportLinkLost(leader);
}
