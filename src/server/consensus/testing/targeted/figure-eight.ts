/**
 * Reproduces figure 8 of the Raft paper. A series of selected leaders each fail shortly after their election, leaving
 * uncommitted entries of several epochs on different logs. Members that can win with those entries are then elected one
 * after another.
 */
import type { MemberId } from "../../../../environment.ts";
import { isInCategory } from "../message-categories.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function figureEight(context: ScenarioContext): void {
  const { random, cluster } = context;
  const [a, b] = [context.stabilize(), context.randomMember()];
  const leaderSequence = random.bernoulli(0.7) ? [a, b, a, b] : [];
  const rounds = leaderSequence.length + random.below(4);
  for (let round = 0; round < rounds; round++) {
    // Restart some of the crashed members, so that an election can succeed.
    const preferred = random.bernoulli(0.85) ? (leaderSequence[round] ?? 0n) : 0n;
    for (const id of context.ids) if (id === preferred || random.bernoulli(0.8)) cluster.start(id);
    cluster.heal();
    const leader = electLeader(context, preferred);
    if (leader === 0n) continue;
    // As in the figure, `a`'s second leadership must not overwrite `b`'s log, so that `b` can win again.
    replicateToSome(context, leader, round === 2 ? b : 0n);
    // Isolating the leader also drops its in-flight messages.
    cluster.isolate(leader);
    if (random.bernoulli(0.5)) cluster.crash(leader, "keepRandomPrefix");
    cluster.run(cluster.network.maxDelayMs);
  }
  cluster.heal();
}

/**
 * Elects a leader by letting only one member request votes: `preferred` if it can win, otherwise the electable member
 * with the shortest log or a random one. Isolates both the previous leader and the new one, unless the chosen member
 * already leads. Returns the leader, or 0n if the election fails.
 */
function electLeader(context: ScenarioContext, preferred: MemberId): MemberId {
  const { cluster, random } = context;
  const electable = context.ids.filter((id) => context.isRunning(id) && canWin(context, id));
  if (electable.length === 0) return 0n;
  const lastIndexOf = (id: MemberId): number => cluster.engine(id).status.lastIndex;
  const shortest = electable.reduce((best, id) => (lastIndexOf(id) < lastIndexOf(best) ? id : best));
  const fallback = random.bernoulli(0.6) ? shortest : context.randomElement(electable);
  const chosen = electable.includes(preferred) ? preferred : fallback;
  const { leader } = cluster;
  if (leader === chosen) return leader;
  if (leader !== 0n) {
    cluster.isolate(leader);
    context.reportLinkLost(leader);
  }
  cluster.network.filter = (from, _to, { type }) => from === chosen || !isInCategory("candidacy", type);
  const elected = context.waitFor(() => cluster.member(chosen).engine?.status.role === "leader", 5_000);
  cluster.network.filter = () => true;
  // Isolate the new leader before its first messages are delivered.
  if (elected) cluster.isolate(chosen);
  return elected ? chosen : 0n;
}

/**
 * Returns true if the member's log is at least as up to date as those of a majority of the voters. Only running voters
 * count.
 */
function canWin(context: ScenarioContext, id: MemberId): boolean {
  const { cluster } = context;
  const { membership, lastIndex } = cluster.engine(id).status;
  if (!membership.voters.includes(id)) return false;
  const lastEpoch = epochAt(context, id, lastIndex);
  const votes = membership.voters.filter((voter) => {
    if (!cluster.members.has(voter) || !context.isRunning(voter)) return false;
    const voterLastIndex = cluster.engine(voter).status.lastIndex;
    const voterLastEpoch = epochAt(context, voter, voterLastIndex);
    return voterLastEpoch < lastEpoch || (voterLastEpoch === lastEpoch && voterLastIndex <= lastIndex);
  });
  return 2 * votes.length > membership.voters.length;
}

function epochAt({ cluster }: ScenarioContext, id: MemberId, index: number): number {
  return cluster.engine(id).entryAt(index)?.epoch ?? 0;
}

/**
 * Proposes up to three entries, and briefly runs the cluster with the leader connected to only some followers. The
 * `excluded` member, unless 0n, is never one of them.
 */
function replicateToSome(context: ScenarioContext, leader: MemberId, excluded: MemberId): void {
  const { cluster, random } = context;
  const reachable = context
    .randomSubset(context.peersOf(leader), excluded === 0n ? 0.3 : 0.8)
    .filter((id) => id !== excluded);
  cluster.heal();
  for (const id of context.peersOf(leader)) if (!reachable.includes(id)) cluster.cutBetween(leader, id);
  // Each entry fills about one message, so followers often acknowledge only part of the log.
  for (let i = random.below(4); i > 0; i--) context.propose(leader, 300 + random.below(900));
  const { commit } = cluster.engine(leader).status;
  const draw = random.below(3);
  if (draw === 0) cluster.run(random.between(0, 3 * cluster.network.maxDelayMs + 8));
  else if (draw === 1) for (let events = random.below(80); events > 0; events--) cluster.advance(cluster.time + 100);
  // Stop as soon as the leader commits an entry, before any follower learns of it.
  else context.waitFor(() => (cluster.member(leader).engine?.status.commit ?? 0) > commit, 1_000);
}
