/**
 * Replaces many members in one change, and tries to make the leader fail when only the new members know that the change
 * is complete. The old and new members then use different memberships, and must not elect a leader each. Alternatively,
 * all members crash and must recover the membership from disk.
 */
import type { MemberId } from "../../../../environment.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function massReplacement(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const sampled = context.randomSubset(context.ids, 0.4);
  const newVoters = sampled.length > 0 ? sampled : [context.randomMember()];
  const { voters } = cluster.engine(leader).status.membership;
  cluster.reconfigure(leader, {
    set: newVoters.filter((id) => !voters.includes(id)).map((id) => ({ id, role: "voter" })),
    remove: voters.filter((id) => !newVoters.includes(id)),
  });
  const oldMembers = context.peersOf(leader).filter((id) => !newVoters.includes(id));
  const { lastIndex } = cluster.engine(leader).status;
  const hasChange = (id: MemberId): boolean =>
    context.isRunning(id) && cluster.engine(id).status.lastIndex >= lastIndex;
  context.waitFor(() => oldMembers.some(hasChange), 200);
  for (const id of oldMembers) if (random.bernoulli(0.8)) cluster.network.cutOneWay(leader, id);
  for (let i = random.below(4); i > 0; i--) context.propose(leader, random.below(100));
  cluster.run(random.between(0, 200));
  if (random.bernoulli(0.4)) crashAll(context);
  else splitOldFromNew(context, leader, newVoters, oldMembers);
  context.runInSteps(random.between(500, 3_000), 30, () => {
    const currentLeader = context.runningLeader();
    if (currentLeader !== 0n && random.bernoulli(0.3)) context.propose(currentLeader, 1);
    context.readFromLeaders();
  });
  for (const id of context.ids) cluster.start(id);
  cluster.heal();
}

function crashAll({ cluster, random, ids }: ScenarioContext): void {
  for (const id of ids) cluster.crash(id, "keepRandomPrefix");
  cluster.heal();
  for (const id of ids) if (random.bernoulli(0.9)) cluster.start(id);
}

function splitOldFromNew(
  context: ScenarioContext,
  leader: MemberId,
  newVoters: readonly MemberId[],
  oldMembers: readonly MemberId[],
): void {
  const { cluster, random } = context;
  if (random.bernoulli(0.5)) cluster.crash(leader, "keepRandomPrefix");
  else cluster.isolate(leader);
  for (const one of oldMembers)
    for (const other of newVoters) if (random.bernoulli(0.8)) cluster.cutBetween(one, other);
  context.reportLinkLost(leader);
}
