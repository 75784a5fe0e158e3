/**
 * Phase 0, leader election: chooses the member that prepares the next epoch.
 *
 *     follower --timeout, link lost, leader gave up--> preCandidate (looking) --quorum of votes--> candidate
 *         ^                                                       |                                (discovery.ts)
 *         +-- message from its leader, or an accepted LEADERINFO -+
 *
 * A looking member sends its vote to every voter. It votes for itself first, and then for the best candidate that it
 * has seen, ordered by (current epoch, last zxid), then priority, then ID. Votes are not binding, and safety depends
 * only on discovery. The election only has to converge quickly without disrupting members that have a leader:
 * - A member with a live leader or an unexpired lease promise does not vote, and replies with its leader.
 * - Votes count within one election round, a logical clock. A member that sees a later round moves to it.
 * - Only the candidate counts votes. The voters wait for its LEADERINFO, as their votes serve as FOLLOWERINFO.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import { isQuorumActive } from "../common/peer-health.ts";
import { allVoters, hasQuorum } from "../membership.ts";
import { compareHistories } from "./history.ts";
import type { Envelope, Notification, Vote } from "./messages.ts";
import { endLeadership, resetElectionTimeout, setLeader } from "./role.ts";
import type { ZabState } from "./state.ts";

/** Returns true if this member can become leader: it is a voter, is trusted, and its disk is not stalled. */
export function canCampaign(s: ZabState): boolean {
  return s.memberships.canCampaign(s.id, s.commit) && !s.untrusted && !s.diskStalled;
}

/**
 * Returns true if this member can vote in an election: it is a voter, is trusted, and has no unexpired lease promise. A
 * member with a stalled disk cannot lead, but can still vote.
 */
function canVote(s: ZabState): boolean {
  return s.memberships.canCampaign(s.id, s.commit) && !s.untrusted && s.now >= s.grantedLeaseExpiresAt;
}

/**
 * Returns true if this member must not support `candidate`, because it has a live leader (leader stickiness) or an
 * unexpired lease promise.
 *
 * A leader is live if a message from it arrived within the minimum election timeout, it is not suspected
 * (../common/silence-detector.ts), and its link is up. A lost link is treated as a crash, so that a killed leader is
 * replaced immediately. A single broken link cannot depose the leader, because the other members still refuse. The
 * promise behind lease reads (../common/reads.ts) holds until it expires, even if the link is lost.
 */
export function isBoundToLeader(s: ZabState, candidate: MemberId): boolean {
  if (s.now < s.grantedLeaseExpiresAt && candidate !== s.leaseHolder) return true;
  if (s.leadership !== null) return s.role === "leader" && isQuorumActive(s, s.leadership);
  // If the candidate is this member's own leader, it has stepped down, so leader stickiness does not apply.
  if (s.role !== "follower" || s.joinedLeader === 0n || s.joinedLeader === candidate) return false;
  if (s.silence.isSuspected) return false;
  return !s.leaderLinkLost && s.now < s.lastLeaderContact + s.options.electionTimeoutMs;
}

/**
 * Starts an election on timeout, or restarts the timer if this member cannot vote. Before the timeout, a looking member
 * resends its vote periodically. Runs on members that are neither leading nor preparing an epoch.
 */
export function tickElection(s: ZabState): void {
  const looking = s.role === "preCandidate";
  const earlyElectionDue = s.earlyElectionAt !== null && s.now >= s.earlyElectionAt && !looking;
  if (earlyElectionDue || s.now >= s.electionDeadline) {
    if (canVote(s)) {
      if (looking) endRound(s);
      return startLooking(s, looking ? "the last election timed out" : "no contact with a leader");
    }
    if (looking) s.role = "follower";
    s.earlyElectionAt = earlyElectionDue && s.grantedLeaseExpiresAt > s.now ? s.grantedLeaseExpiresAt : null;
    s.electionDeadline = Math.max(s.now + s.randomizedTimeoutMs, s.grantedLeaseExpiresAt);
  } else if (looking && s.now >= s.nextNotificationAt) {
    broadcastVote(s);
  }
}

/**
 * Handles the loss of the link to the leader. Starts an election immediately if this member can vote. If it has
 * promised not to vote during the leader's read lease, schedules the election for the end of that period.
 */
export function onLeaderLinkLost(s: ZabState): void {
  s.leaderLinkLost = true;
  if (canVote(s)) return startLooking(s, `the link to ${formatId(s.joinedLeader)} was lost`);
  if (s.now < s.grantedLeaseExpiresAt) s.earlyElectionAt ??= s.grantedLeaseExpiresAt;
}

/**
 * Handles a voter's link coming up. A looking member resends its vote. A member without a leader schedules an election
 * after one heartbeat interval, so that a starting cluster need not wait for the timeout but an existing leader can
 * make contact first.
 */
export function onVoterLinkUp(s: ZabState, peer: MemberId): void {
  if (s.role === "preCandidate") sendVote(s, peer);
  else if (s.leader === 0n && s.leadership === null) s.earlyElectionAt ??= s.now + s.options.heartbeatIntervalMs;
}

/** Enters the LOOKING state: starts a new election round, numbered at least `round`, and broadcasts its vote. */
export function startLooking(s: ZabState, reason: string, round = 0): void {
  endLeadership(s, reason);
  s.role = "preCandidate";
  // Forget the leader. Members that all still believe in a dead leader would reject each other forever (etcd#8334).
  setLeader(s, 0n);
  s.earlyElectionAt = null;
  enterRound(s, Math.max(s.round + 1, round));
  s.notice("debug", `starting an election: ${reason}`, { round: s.round });
  broadcastVote(s);
}

/**
 * Ends a round that elected no leader. If the round lasted at least half the minimum election timeout and this member
 * received votes from less than a quorum, marks it as cut off, which stops it from voting for itself. Such a member
 * would be unable to prepare an epoch, and as the best candidate it would block the members that can.
 */
function endRound(s: ZabState): void {
  const startedAt = s.electionDeadline - s.randomizedTimeoutMs;
  if (s.now >= startedAt + s.options.electionTimeoutMs / 2) s.isCutOff = !hasVotesFromQuorum(s);
}

/** Returns true if this member has received votes from a quorum in this round, counting its own. */
function hasVotesFromQuorum(s: ZabState): boolean {
  return hasQuorum(s.memberships.active, (id) => id === s.id || s.receivedVotes.has(id));
}

function enterRound(s: ZabState, round: number): void {
  // Cap the round at the largest safe integer, which only a faulty peer can make it reach. Later elections then reuse
  // that round.
  s.round = Math.min(round, Number.MAX_SAFE_INTEGER);
  s.receivedVotes.clear();
  s.vote = ownVote(s);
  resetElectionTimeout(s);
}

/** Returns a vote for this member if it is eligible to lead, and otherwise an empty vote (leader 0n). */
function ownVote(s: ZabState): Vote {
  const eligible = canCampaign(s) && !s.isCutOff && s.now >= s.backoffUntil;
  return { leader: eligible ? s.id : 0n, history: s.history, priority: s.priority };
}

/**
 * Sends the vote to all voters. Also sends it to the candidate, which counts the votes but may be missing from this
 * member's membership.
 */
function broadcastVote(s: ZabState): void {
  s.nextNotificationAt = s.now + s.options.heartbeatIntervalMs;
  const voters = allVoters(s.memberships.active);
  for (const id of voters) if (id !== s.id) sendVote(s, id);
  const { leader } = s.vote;
  if (leader !== 0n && leader !== s.id && !voters.includes(leader)) sendVote(s, leader);
}

function sendVote(s: ZabState, to: MemberId): void {
  s.send(to, { type: "notification", round: s.round, vote: s.vote, hasLeader: false });
}

/**
 * Keeps this member from voting for itself, with exponential backoff, after it failed to gain or keep a quorum. If it
 * has the most recent history, it would otherwise win again, even though its links may work in only one direction.
 */
export function backOff(s: ZabState): void {
  const { electionTimeoutMs } = s.options;
  s.backoffUntil = s.now + s.random.between(0.5, 1) * electionTimeoutMs * 2 ** Math.min(s.failedAttempts, 3);
  s.failedAttempts++;
}

/**
 * Notifies a peer that this member is not looking, and names its leader. Sends nothing if the leader is unknown, as
 * after a restart with a lease promise.
 */
export function sendCurrentLeader(s: ZabState, to: MemberId): void {
  const leader = s.leadership !== null ? s.id : s.joinedLeader;
  if (leader === 0n) return;
  const vote = { leader, history: s.history, priority: s.priorities.get(leader) ?? 0 };
  s.send(to, { type: "notification", round: s.round, vote, hasLeader: true });
}

/**
 * Handles an election notification on a follower, a looking member, or a leader that has lost contact with its quorum.
 * The other cases are in discovery.ts.
 */
export function onNotification(s: ZabState, from: MemberId, envelope: Envelope, m: Notification): boolean {
  if (envelope.untrusted) return false;
  if (m.hasLeader) return onPeerHasLeader(s, from, m.vote.leader);
  if (isBoundToLeader(s, from)) {
    sendCurrentLeader(s, from);
    return true;
  }
  // Ignore a stale notification that the leader sent before this epoch.
  if (from === s.joinedLeader && envelope.epoch < s.epoch) return false;
  if (s.untrusted || s.now < s.grantedLeaseExpiresAt) return false;
  if (!canVote(s)) {
    // This member is not a voter according to its own membership, which may be stale. It therefore echoes the vote if
    // it would support that candidate.
    if (!isUpToDate(s, m.vote)) return false;
    s.send(from, { type: "notification", round: m.round, vote: m.vote, hasLeader: false });
    return true;
  }
  if (s.role !== "preCandidate") startLooking(s, `${formatId(from)} started an election`, m.round);
  return processVote(s, from, envelope, m);
}

/** Processes the vote of another looking member. Returns false if the vote is from an earlier round. */
function processVote(s: ZabState, from: MemberId, envelope: Envelope, m: Notification): boolean {
  if (m.round < s.round) {
    sendVote(s, from);
    return false;
  }
  const previousVote = s.vote;
  if (m.round > s.round) {
    endRound(s);
    enterRound(s, m.round);
  }
  if (canAdoptVote(s, m.vote) && compareVotes(m.vote, s.vote) > 0) s.vote = m.vote;
  const previous = s.receivedVotes.get(from);
  if (previous === undefined || compareVotes(m.vote, previous.vote) >= 0) {
    s.receivedVotes.set(from, { vote: m.vote, acceptedEpoch: envelope.epoch });
  }
  if (s.isCutOff && hasVotesFromQuorum(s)) {
    s.isCutOff = false;
    if (compareVotes(ownVote(s), s.vote) > 0) s.vote = ownVote(s);
  }
  if (s.vote !== previousVote) broadcastVote(s);
  else if (compareVotes(s.vote, m.vote) > 0) sendVote(s, from);
  return true;
}

/**
 * Returns true if this member may switch to the vote. A candidate whose link is down is skipped, because its attempt to
 * lead would fail.
 */
function canAdoptVote(s: ZabState, vote: Vote): boolean {
  return vote.leader !== 0n && vote.leader !== s.id && !s.disconnected.has(vote.leader) && isUpToDate(s, vote);
}

/**
 * Returns true if the candidate's history is at least as recent as this member's. Otherwise it would have to give up in
 * discovery.
 */
function isUpToDate(s: ZabState, vote: Vote): boolean {
  return compareHistories(vote.history, s.history) >= 0;
}

/**
 * Orders votes by history, then priority, then ID. Returns a positive number if `a` is better. An empty vote (leader
 * 0n) ranks lowest.
 */
export function compareVotes(a: Vote, b: Vote): number {
  if (a.leader === 0n || b.leader === 0n) return (a.leader === 0n ? 0 : 1) - (b.leader === 0n ? 0 : 1);
  const order = compareHistories(a.history, b.history) || a.priority - b.priority;
  if (order !== 0) return order;
  return a.leader < b.leader ? -1 : a.leader > b.leader ? 1 : 0;
}

/**
 * If a quorum votes for this member, returns the epoch to prepare, which is above the accepted epochs of all those
 * voters. Otherwise returns null.
 */
export function epochToPrepare(s: ZabState): number | null {
  if (s.role !== "preCandidate" || s.vote.leader !== s.id) return null;
  const votedForSelf = (id: MemberId): boolean => id === s.id || s.receivedVotes.get(id)?.vote.leader === s.id;
  if (!hasQuorum(s.memberships.active, votedForSelf)) return null;
  let highestEpoch = s.epoch;
  for (const [id, { acceptedEpoch }] of s.receivedVotes)
    if (votedForSelf(id)) highestEpoch = Math.max(highestEpoch, acceptedEpoch);
  return highestEpoch + 1;
}

/** Handles a notification from a peer that already has a leader. */
function onPeerHasLeader(s: ZabState, from: MemberId, leader: MemberId): boolean {
  if (s.leadership !== null || s.leader !== 0n) return false;
  s.receivedVotes.delete(from);
  // Ask that leader to admit this member. The request is rate-limited, because several peers may name the same leader.
  if (leader !== s.id && leader !== s.joinedLeader && s.now >= s.nextJoinRequestAt && !s.disconnected.has(leader)) {
    s.nextJoinRequestAt = s.now + s.options.heartbeatIntervalMs / 2;
    s.send(leader, { type: "followerInfo", session: 0, rejected: false });
  }
  return true;
}
