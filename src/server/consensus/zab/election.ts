/**
 * Phase 0: finding a member to prepare the next epoch.
 *
 *     follower --timeout, link lost, its leader gave up--> preCandidate (looking) --a quorum's votes--> candidate (discovery.ts)
 *         ^                                                     |
 *         +---- the host is heard, or another one's LEADERINFO --+
 *
 * Who looks tells every voter its vote: first itself, then the best it has heard of, by (current epoch, last zxid), then
 * priority, then id. Votes bind nobody and nothing rests on them: an epoch is made safe by discovery, so all that matters
 * here is that the members soon vote alike, and that nobody who is led is drawn away:
 * - who has a leader that lives, or has promised to, answers with its leader and votes for none;
 * - votes count within a round, a logical clock; whoever hears of a later one goes there;
 * - the one who is voted for counts. The others wait for its LEADERINFO: their votes were their FOLLOWERINFO.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import { isQuorumActive } from "../common/peer-health.ts";
import { allVoters, hasQuorum } from "../membership.ts";
import { compareHistories } from "./history.ts";
import type { Envelope, Notification, Vote } from "./messages.ts";
import { endLeadership, resetElectionTimeout, setLeader } from "./role.ts";
import type { ZabState } from "./state.ts";

/** Whether this member could be leader: it votes, and its disk can be relied on. */
export function canCampaign(s: ZabState): boolean {
  return s.memberships.canCampaign(s.id, s.commit) && !s.untrusted && !s.diskStalled;
}

/** Whether this member has a say in who leads. A stalled disk can't lead, but can still vote. */
function canVote(s: ZabState): boolean {
  return s.memberships.canCampaign(s.id, s.commit) && !s.untrusted && s.now >= s.promiseUntil;
}

/**
 * Whether this member has a leader that lives and helps nobody else into its place, or must not by its promise.
 *
 * "Lives" means heard within the shortest timeout, with the link to it unbroken. A lost link is taken as the death of the
 * process, so that a killed leader is replaced at once; one broken link deposes nobody, because the others, whose links
 * are whole, still refuse. The promise behind lease reads (../common/reads.ts) is kept to its end, whatever became of the link.
 */
export function isBoundToLeader(s: ZabState, candidate: MemberId): boolean {
  if (s.now < s.promiseUntil && candidate !== s.promisee) return true;
  if (s.lead !== null) return s.role === "leader" && isQuorumActive(s, s.lead);
  // Its own host asks: it has given up.
  if (s.role !== "follower" || s.joinedLeader === 0n || s.joinedLeader === candidate) return false;
  return !s.leaderLinkLost && s.now < s.lastLeaderContact + s.options.electionTimeoutMs;
}

/** Looks at the clock; on everybody who prepares no epoch. */
export function tickElection(s: ZabState): void {
  const looking = s.role === "preCandidate";
  const early = s.earlyElectionAt !== null && s.now >= s.earlyElectionAt && !looking;
  if (early || s.now >= s.deadline) {
    if (canVote(s)) {
      if (looking) endRound(s);
      return startLooking(s, looking ? "the last election timed out" : "no contact with a leader");
    }
    if (looking) s.role = "follower";
    s.earlyElectionAt = early && s.promiseUntil > s.now ? s.promiseUntil : null;
    s.deadline = Math.max(s.now + s.timeoutMs, s.promiseUntil);
  } else if (looking && s.now >= s.nextNotification) {
    broadcastVote(s);
  }
}

/** The link to the host broke: looks for another at once, or as soon as a promise to it is over. */
export function onLeaderLinkLost(s: ZabState): void {
  s.leaderLinkLost = true;
  if (canVote(s)) return startLooking(s, `the link to ${formatId(s.joinedLeader)} broke`);
  if (s.now < s.promiseUntil) s.earlyElectionAt ??= s.promiseUntil;
}

/** A peer's link is back. A group that starts need not wait for a timeout; a leader that exists is heard before. */
export function onVoterLinkUp(s: ZabState, peer: MemberId): void {
  if (s.role === "preCandidate") sendVote(s, peer);
  else if (s.leader === 0n && s.lead === null) s.earlyElectionAt ??= s.now + s.options.heartbeatIntervalMs;
}

/** Begins a round of votes, with one for itself. */
export function startLooking(s: ZabState, reason: string, round = 0): void {
  endLeadership(s, reason);
  s.role = "preCandidate";
  // It must forget the leader: members that all believe in a dead one would refuse each other for ever (etcd#8334).
  setLeader(s, 0n);
  s.earlyElectionAt = null;
  enterRound(s, Math.max(s.round + 1, round));
  s.notice("debug", `starting an election: ${reason}`, { round: s.round });
  broadcastVote(s);
}

/**
 * Looked through a whole round in vain. Who heard too few in it could prepare no epoch, and with the best vote it would keep
 * those from leading who can.
 */
function endRound(s: ZabState): void {
  const startedAt = s.deadline - s.timeoutMs;
  if (s.now >= startedAt + s.options.electionTimeoutMs / 2) s.isCutOff = !hasVotesFromQuorum(s);
}

/** Whether a quorum looks in this round, as far as is heard. */
function hasVotesFromQuorum(s: ZabState): boolean {
  return hasQuorum(s.memberships.active, (id) => id === s.id || s.ballots.has(id));
}

function enterRound(s: ZabState, round: number): void {
  // At the end of all numbers, where only a peer gone mad leads, votes go on without the clock.
  s.round = Math.min(round, Number.MAX_SAFE_INTEGER);
  s.ballots.clear();
  s.vote = ownVote(s);
  resetElectionTimeout(s);
}

/** For itself, if it could lead; else for nobody. */
function ownVote(s: ZabState): Vote {
  const eligible = canCampaign(s) && !s.isCutOff && s.now >= s.backoffUntil;
  return { leader: eligible ? s.id : 0n, history: s.history, priority: s.options.priority };
}

/** Also to the one it is for, whom this member's own membership may not know: it is the one that counts. */
function broadcastVote(s: ZabState): void {
  s.nextNotification = s.now + s.options.heartbeatIntervalMs;
  const voters = allVoters(s.memberships.active);
  for (const id of voters) if (id !== s.id) sendVote(s, id);
  const { leader } = s.vote;
  if (leader !== 0n && leader !== s.id && !voters.includes(leader)) sendVote(s, leader);
}

function sendVote(s: ZabState, to: MemberId): void {
  s.send(to, { type: "notification", round: s.round, vote: s.vote, settled: false });
}

/**
 * It prepared an epoch, and too few answered. The vote would fall on it again, because its history is the best; but
 * perhaps it is only heard, or only hears. So it gives the others a chance for a while, longer each time.
 */
export function backOff(s: ZabState): void {
  const { electionTimeoutMs } = s.options;
  s.backoffUntil = s.now + s.random.between(0.5, 1) * electionTimeoutMs * 2 ** Math.min(s.failures, 3);
  s.failures++;
}

/** "I look for nobody: I am with this one." Nothing, where the leader is not known (after a restart with a promise). */
export function sendCurrentLeader(s: ZabState, to: MemberId): void {
  const leader = s.lead !== null ? s.id : s.joinedLeader;
  if (leader === 0n) return;
  const vote = { leader, history: s.history, priority: s.priorities.get(leader) ?? 0 };
  s.send(to, { type: "notification", round: s.round, vote, settled: true });
}

/** At a member that neither leads nor prepares to (discovery.ts has the others), or leads and hears no quorum. */
export function onNotification(s: ZabState, from: MemberId, envelope: Envelope, m: Notification): boolean {
  if (envelope.untrusted) return false;
  if (m.settled) return onSettled(s, from, m.vote.leader);
  if (isBoundToLeader(s, from)) {
    sendCurrentLeader(s, from);
    return true;
  }
  // From before it led this epoch.
  if (from === s.joinedLeader && envelope.epoch < s.epoch) return false;
  if (s.untrusted || s.now < s.promiseUntil) return false;
  if (!canVote(s)) {
    // No voter by its own membership, which may be the stale one: it says whom it would help.
    if (!isUpToDate(s, m.vote)) return false;
    s.send(from, { type: "notification", round: m.round, vote: m.vote, settled: false });
    return true;
  }
  if (s.role !== "preCandidate") startLooking(s, `${formatId(from)} started an election`, m.round);
  return processVote(s, from, envelope, m);
}

/** Somebody else looks in this round, or another. */
function processVote(s: ZabState, from: MemberId, envelope: Envelope, m: Notification): boolean {
  if (m.round < s.round) {
    sendVote(s, from);
    return false;
  }
  const before = s.vote;
  if (m.round > s.round) {
    endRound(s);
    enterRound(s, m.round);
  }
  if (canAdoptVote(s, m.vote) && compareVotes(m.vote, s.vote) > 0) s.vote = m.vote;
  const known = s.ballots.get(from);
  if (known === undefined || compareVotes(m.vote, known.vote) >= 0) {
    s.ballots.set(from, { vote: m.vote, acceptedEpoch: envelope.epoch });
  }
  if (s.isCutOff && hasVotesFromQuorum(s)) {
    s.isCutOff = false;
    if (compareVotes(ownVote(s), s.vote) > 0) s.vote = ownVote(s);
  }
  if (s.vote !== before) broadcastVote(s);
  else if (compareVotes(s.vote, m.vote) > 0) sendVote(s, from);
  return true;
}

/** A vote for somebody whose link is broken would only be found wanting later. */
function canAdoptVote(s: ZabState, vote: Vote): boolean {
  return vote.leader !== 0n && vote.leader !== s.id && !s.disconnected.has(vote.leader) && isUpToDate(s, vote);
}

/** Whether the one that is voted for knows as much as this member: otherwise it would have to give up in discovery. */
function isUpToDate(s: ZabState, vote: Vote): boolean {
  return compareHistories(vote.history, s.history) >= 0;
}

/** By history, then priority, then id: above 0 if `a` is the better vote. Any is better than one for nobody. */
export function compareVotes(a: Vote, b: Vote): number {
  if (a.leader === 0n || b.leader === 0n) return (a.leader === 0n ? 0 : 1) - (b.leader === 0n ? 0 : 1);
  const order = compareHistories(a.history, b.history) || a.priority - b.priority;
  if (order !== 0) return order;
  return a.leader < b.leader ? -1 : a.leader > b.leader ? 1 : 0;
}

/** Whether a quorum votes for this member: the epoch it should prepare, above all that its voters have accepted; or null. */
export function epochToPrepare(s: ZabState): number | null {
  if (s.role !== "preCandidate" || s.vote.leader !== s.id) return null;
  const votesForMe = (id: MemberId): boolean => id === s.id || s.ballots.get(id)?.vote.leader === s.id;
  if (!hasQuorum(s.memberships.active, votesForMe)) return null;
  let highest = s.epoch;
  for (const [id, { acceptedEpoch }] of s.ballots) if (votesForMe(id)) highest = Math.max(highest, acceptedEpoch);
  return highest + 1;
}

/** A peer looks for nobody: it is led. */
function onSettled(s: ZabState, from: MemberId, leader: MemberId): boolean {
  if (s.lead !== null || s.leader !== 0n) return false;
  s.ballots.delete(from);
  // Asks to be let in, once for all who say so.
  if (leader !== s.id && leader !== s.joinedLeader && s.now >= s.nextJoinRequestAt && !s.disconnected.has(leader)) {
    s.nextJoinRequestAt = s.now + s.options.heartbeatIntervalMs / 2;
    s.send(leader, { type: "followerInfo", session: 0, refuses: false });
  }
  return true;
}
