/**
 * Leader election (paper §5.2, thesis §9.6).
 *
 *     follower --timeout, link lost--> preCandidate --quorum would vote--> candidate --quorum voted--> leader
 *         ^                                 |                                 |
 *         +------ leader's message, too many rejections, or higher epoch -----+
 *
 * A pre-vote creates no new epoch and records no vote, so a member that is partitioned, removed or lagging does not
 * disrupt the cluster by campaigning. Granted votes and vote requests are sent only once the epoch, vote and log that
 * they refer to are durable.
 */

import type { MemberId } from "../../../environment.ts";
import { assert, InvariantViolation } from "../../../errors.ts";
import { entryOverheadBytes } from "../common/entry-log.ts";
import { formatId } from "../common/format-id.ts";
import { LeaderReads } from "../common/leader-reads.ts";
import { appendAsLeader } from "../common/log-updates.ts";
import { isQuorumActive } from "../common/peer-health.ts";
import { EntryKind } from "../engine.ts";
import { allMembers, allVoters, hasQuorum, voteOutcome } from "../membership.ts";
import { addPeer } from "./leadership.ts";
import type { Envelope, VoteRequest } from "./messages.ts";
import { becomeFollower, enterEpoch, resetElectionTimeout, setLeader } from "./role.ts";
import type { RaftState } from "./state.ts";

/**
 * Maximum number of early elections (before the election timeout) after losing a leader. Further elections wait for the
 * timeout.
 */
const maxEarlyAttempts = 3;

/**
 * Returns true if this member may become leader: it is a voter in the committed membership or a later one, it is
 * trusted, and its disk is not stalled.
 */
export function canCampaign(s: RaftState): boolean {
  return s.memberships.canCampaign(s.id, s.commit) && !s.untrusted && !s.diskStalled;
}

/** Returns true if a lease promise to a leader currently forbids this member to help elect `candidate`. */
function isBlockedByLease(s: RaftState, candidate: MemberId): boolean {
  return s.now < s.grantedLeaseExpiresAt && candidate !== s.leaseHolder;
}

/**
 * Returns true if this member must reject `candidate` because of a lease promise or a live leader (leader stickiness,
 * thesis §4.2.3). A leader counts itself as live while a quorum is active.
 *
 * For a follower, the leader is live if a message from it arrived within the minimum election timeout, it is not
 * suspected (../common/silence-detector.ts), and its link is up.
 *
 * A lost link is treated as a crash, so that a killed leader is replaced immediately. A single broken link cannot
 * depose the leader, because the members that are still connected reject the candidate.
 *
 * A lost link does not end the lease promise that lease reads depend on (../common/reads.ts). `grantedLeaseExpiresAt`
 * is set when this member responds to a heartbeat, and uses the same clock as this check. After a restart, it is
 * recomputed from the duration in the hard state. While a leader's lease is valid, the followers that granted it
 * therefore reject every other candidate. Vote requests of a leadership transfer skip this function: the leader gives
 * up its lease before it sends `timeoutNow`.
 */
function isBoundToLeader(s: RaftState, candidate: MemberId): boolean {
  if (isBlockedByLease(s, candidate)) return true;
  if (s.leadership !== null) return isQuorumActive(s, s.leadership);
  // Do not reject the current leader itself: if it is campaigning, it has already stepped down.
  if (s.leader === 0n || s.leader === candidate) return false;
  if (s.silence.isSuspected) return false;
  return !s.leaderLinkLost && s.now < s.lastLeaderContactAt + s.options.electionTimeoutMs;
}

/**
 * Starts a pre-vote if the election timeout has expired or an early election is due. Postpones it if this member may
 * not campaign or is bound by a lease promise. Called on every member except the leader.
 */
export function tickElection(s: RaftState): void {
  const isEarly = s.earlyElectionAt !== null && s.now >= s.earlyElectionAt && !isUnopposedCandidate(s);
  if (!isEarly && s.now < s.electionDeadline) return;
  if (!canCampaign(s)) {
    s.earlyElectionAt = null;
    s.electionDeadline = s.now + s.electionTimeoutMs;
    return;
  }
  if (isBlockedByLease(s, s.id)) {
    if (s.earlyElectionAt !== null) s.earlyElectionAt = s.grantedLeaseExpiresAt;
    s.electionDeadline = Math.max(s.electionDeadline, s.grantedLeaseExpiresAt);
    return;
  }
  if (isEarly) {
    if (!s.silence.isAheadOfPeers(s.epoch, s.now)) s.earlyElectionAttempts++;
    const retryIntervalMs = s.options.heartbeatIntervalMs;
    s.earlyElectionAt =
      s.earlyElectionAttempts < maxEarlyAttempts
        ? s.now + s.random.between(0.5 * retryIntervalMs, retryIntervalMs)
        : null;
  }
  startPreVote(s);
}

/**
 * Returns true if this member is a candidate with no rejections, and should keep waiting for votes. A rejection
 * suggests a rival candidate in this epoch, and so a split vote.
 */
function isUnopposedCandidate(s: RaftState): boolean {
  return s.role === "candidate" && ![...s.votes.values()].includes(false);
}

/** Marks the link to the leader as lost, and schedules an early election. */
export function onLeaderLinkLost(s: RaftState): void {
  s.leaderLinkLost = true;
  scheduleEarlyElection(s, 0);
}

/**
 * Schedules an election before the election timeout. The delay is staggered by priority and then by ID, to avoid split
 * votes. Does nothing if one is already scheduled, `maxEarlyAttempts` is reached, or this member may not campaign.
 */
export function scheduleEarlyElection(s: RaftState, delayMs: number): void {
  if (s.earlyElectionAt !== null || s.earlyElectionAttempts >= maxEarlyAttempts || !canCampaign(s)) return;
  const rivals = allVoters(s.memberships.active).filter((id) => id !== s.leader && id !== s.id);
  const rank = rivals.filter((id) => hasPrecedence(s, id)).length;
  const staggerMs = s.options.heartbeatIntervalMs / 5;
  // Wait for the lease promise to expire, with a margin because the other members' promises may expire slightly later.
  const earliest = isBlockedByLease(s, s.id) ? s.grantedLeaseExpiresAt + staggerMs / 2 : s.now;
  s.earlyElectionAt = Math.max(s.now + delayMs, earliest) + staggerMs * rank + s.random.between(0, staggerMs / 4);
}

/**
 * Returns true if `peer` should campaign before this member: it has a higher priority, or the same priority and a lower
 * ID.
 */
function hasPrecedence(s: RaftState, peer: MemberId): boolean {
  const ownPriority = s.priority;
  const priority = s.priorities.get(peer) ?? ownPriority;
  return priority > ownPriority || (priority === ownPriority && peer < s.id);
}

function startPreVote(s: RaftState): void {
  // Clear the leader. Otherwise members that all still follow a dead leader would reject each other forever
  // (etcd#8334).
  setLeader(s, 0n);
  s.role = "preCandidate";
  s.votes.clear();
  s.votes.set(s.id, true);
  resetElectionTimeout(s);
  s.notice("debug", `starting a pre-vote for epoch ${s.epoch + 1}`);
  requestVotes(s, "preVote", false, 0);
  countVotes(s);
}

/** Becomes a candidate in the next epoch. `transfer` is true if the leader requested the election. */
export function startElection(s: RaftState, transfer: boolean): void {
  enterEpoch(s, s.epoch + 1, s.id);
  s.role = "candidate";
  setLeader(s, 0n);
  s.votes.clear();
  s.ack = null;
  resetElectionTimeout(s);
  s.voteWriteNumber = s.barrier;
  s.notice("info", `starting an election in epoch ${s.epoch}${transfer ? " (leadership transfer)" : ""}`);
  requestVotes(s, "vote", transfer, s.voteWriteNumber);
}

/** Sends a request to every other voter. It is held until write number `requiredWrite` is durable; 0 means no wait. */
function requestVotes(s: RaftState, type: "preVote" | "vote", transfer: boolean, requiredWrite: number): void {
  const { lastIndex, lastEpoch } = s.log;
  for (const id of allVoters(s.memberships.active)) {
    if (id !== s.id) s.send(id, { type, lastIndex, lastEpoch, transfer }, requiredWrite);
  }
}

function countVotes(s: RaftState): void {
  const outcome = voteOutcome(s.memberships.active, (id) => s.votes.get(id) ?? null);
  if (outcome === "pending") return;
  if (outcome === "lost") {
    const rejecters = [...s.votes].filter(([, granted]) => !granted).map(([id]) => formatId(id));
    becomeFollower(s, s.epoch, 0n, `refused by ${rejecters.join(", ")}`);
  } else if (s.role === "preCandidate") {
    startElection(s, false);
  } else {
    becomeLeader(s);
  }
}

/** Counts a candidate's own vote once it is durable. */
export function onVoteDurable(s: RaftState): void {
  if (s.role !== "candidate" || s.writes.durable < s.voteWriteNumber || s.votes.has(s.id)) return;
  s.votes.set(s.id, true);
  countVotes(s);
}

export function onPreVote(s: RaftState, from: MemberId, envelope: Envelope, m: VoteRequest): void {
  const proposedEpoch = envelope.epoch + 1;
  // A real vote must be persisted. A member that cannot write rejects the pre-vote, so that the candidate does not
  // increment the epoch for a vote that never arrives.
  const couldVote = !s.untrusted && !s.diskStalled && !isBoundToLeader(s, from);
  const granted = proposedEpoch > s.epoch && couldVote && isLogUpToDate(s, m);
  // If two members start a pre-vote at the same time, the one without precedence yields, to avoid a split vote.
  if (granted && s.role === "preCandidate" && hasPrecedence(s, from)) {
    becomeFollower(s, s.epoch, 0n, `${formatId(from)} takes precedence`);
  }
  // Postpone this member's early election, so that the candidate whose pre-vote it granted can campaign first.
  if (granted && s.earlyElectionAt !== null)
    s.earlyElectionAt = Math.max(s.earlyElectionAt, s.now + 0.5 * s.options.heartbeatIntervalMs);
  // The response carries this member's epoch, so that a pre-candidate with a lower epoch catches up (etcd#8501).
  s.send(from, { type: "preVoteResponse", proposedEpoch, granted });
}

export function onVote(s: RaftState, from: MemberId, envelope: Envelope, m: VoteRequest): void {
  if (envelope.epoch < s.epoch || (!m.transfer && isBoundToLeader(s, from))) {
    s.send(from, { type: "voteResponse", granted: false });
    return;
  }
  if (envelope.epoch > s.epoch)
    becomeFollower(s, envelope.epoch, 0n, `${formatId(from)} is a candidate in epoch ${envelope.epoch}`);
  const canVote = s.vote === from || (s.vote === 0n && s.leader === 0n);
  const granted = canVote && !s.untrusted && isLogUpToDate(s, m);
  if (granted) {
    if (s.vote === 0n) {
      s.vote = from;
      s.saveState();
    }
    s.electionDeadline = s.now + s.electionTimeoutMs;
    if (s.earlyElectionAt !== null)
      s.earlyElectionAt = Math.max(s.earlyElectionAt, s.now + 2 * s.options.heartbeatIntervalMs);
    s.notice("info", `voted for ${formatId(from)} in epoch ${s.epoch}`, { candidate: formatId(from) });
  }
  s.send(from, { type: "voteResponse", granted }, s.barrier);
}

function isLogUpToDate(s: RaftState, m: VoteRequest): boolean {
  return s.log.isUpToDate({ epoch: m.lastEpoch, index: m.lastIndex });
}

/** Returns false if the response is not for this member's current pre-vote. */
export function onPreVoteResponse(s: RaftState, from: MemberId, proposedEpoch: number, granted: boolean): boolean {
  if (s.role !== "preCandidate" || proposedEpoch !== s.epoch + 1) return false;
  recordVote(s, from, granted);
  return true;
}

/** Returns false if the response is not for this member's current election. */
export function onVoteResponse(s: RaftState, from: MemberId, epoch: number, granted: boolean): boolean {
  if (s.role !== "candidate" || epoch !== s.epoch) return false;
  recordVote(s, from, granted);
  return true;
}

/** Records a member's first response and recounts the votes. Duplicates are ignored. */
function recordVote(s: RaftState, from: MemberId, granted: boolean): void {
  if (s.votes.has(from)) return;
  s.votes.set(from, granted);
  countVotes(s);
}

function becomeLeader(s: RaftState): void {
  if (!(s.role === "candidate" && s.vote === s.id))
    throw new InvariantViolation(`invalid transition from ${s.role} to leader (voted for ${formatId(s.vote)})`);
  assert(
    hasQuorum(s.memberships.active, (id) => s.votes.get(id) === true),
    "elected without a quorum",
  );
  const { options, log, now } = s;
  const voters = allVoters(s.memberships.active);
  const grantedVotes = voters.filter((id) => s.votes.get(id) === true).length;
  const uncommittedCount = log.lastIndex - s.commit;
  s.role = "leader";
  s.votes.clear();
  s.earlyElectionAt = null;
  s.leadership = {
    progress: new Map(),
    noopIndex: log.lastIndex + 1,
    uncommittedBytes: log.bytesFrom(s.commit + 1) + uncommittedCount * entryOverheadBytes,
    heartbeatRound: 0,
    nextHeartbeatAt: now + options.heartbeatIntervalMs,
    recentHeartbeats: [],
    transfer: null,
    leaseForfeited: false,
    reads: new LeaderReads(),
    deferredSendAt: null,
  };
  setLeader(s, s.id);
  for (const id of allMembers(s.memberships.active)) {
    if (id !== s.id) addPeer(s, s.leadership, id, s.leadership.noopIndex);
  }
  s.notice("info", `won the election in epoch ${s.epoch} with ${grantedVotes} of ${voters.length} votes`, {
    votes: grantedVotes,
  });
  appendAsLeader(s, s.leadership, EntryKind.noop, new Uint8Array(0));
}
