/**
 * Requests one to three membership changes immediately after an election, and then may cut some of the new leader's
 * links. This repeats for up to three rounds, each of which usually starts by isolating or crashing the leader.
 */
import type { MemberId } from "../../../../environment.ts";
import type { MemberRole, MembershipChange } from "../../membership.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function earlyReconfiguration(context: ScenarioContext): void {
  const { random, cluster } = context;
  const rounds = 1 + random.below(3);
  for (let round = 0; round < rounds; round++) {
    const oldLeader = cluster.leader;
    if (oldLeader !== 0n && random.bernoulli(0.8)) {
      if (random.bernoulli(0.5)) cluster.isolate(oldLeader);
      else cluster.crash(oldLeader, "keepRandomPrefix");
      context.reportLinkLost(oldLeader);
    }
    const hasNewLeader = (): boolean =>
      cluster.leader !== 0n && cluster.leader !== oldLeader && context.isRunning(cluster.leader);
    if (!context.waitFor(hasNewLeader, 4_000)) break;
    const { leader } = cluster;
    for (let i = 1 + random.below(3); i > 0 && cluster.engine(leader).status.role === "leader"; i--) {
      cluster.reconfigure(leader, randomChange(context, leader));
      if (random.bernoulli(0.3)) cluster.run(random.between(0, 10));
    }
    const reachable = context.randomSubset(context.peersOf(leader), 0.5);
    if (random.bernoulli(0.5)) {
      for (const id of context.peersOf(leader)) if (!reachable.includes(id)) cluster.cutBetween(leader, id);
    }
    cluster.run(random.between(0, 200));
    for (const id of context.randomSubset(context.ids, 0.8)) cluster.start(id);
    if (random.bernoulli(0.5)) cluster.heal();
  }
  for (const id of context.ids) cluster.start(id);
  cluster.heal();
}

/** Returns a random change that adds, removes, promotes or demotes one member, or occasionally two. */
function randomChange(context: ScenarioContext, leader: MemberId): MembershipChange {
  const { random, cluster } = context;
  const { voters } = cluster.engine(leader).status.membership;
  const set: { id: MemberId; role: MemberRole }[] = [];
  const remove: MemberId[] = [];
  const touched = new Set<MemberId>();
  for (let i = random.bernoulli(0.8) ? 1 : 2; i > 0; i--) {
    const id = context.randomMember();
    if (touched.has(id)) continue;
    touched.add(id);
    if (!voters.includes(id)) set.push({ id, role: random.bernoulli(0.8) ? "voter" : "learner" });
    else if (random.bernoulli(0.7)) remove.push(id);
    else set.push({ id, role: "learner" });
  }
  return { set, remove };
}
