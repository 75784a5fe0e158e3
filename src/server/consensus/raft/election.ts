/**
 * Becoming leader (paper §5.2, thesis §9.6).
 *
 *     follower --timeout, link lost--> preCandidate --quorum would vote--> candidate --quorum voted--> leader
 *         ^                                 |                                 |
 *         +----- a leader is heard, or too many say no, or a higher epoch ----+
 *
 * A pre-vote changes nothing on either side, so a member that nobody needs as leader (cut off, removed, behind) does not
 * disturb the others. Votes and vote requests leave only when the epoch, the vote and the log they speak of are durable.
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

/** Elections ahead of the timeout that follow one loss of a leader; after them, timeouts decide. */
const maxEarlyAttempts = 3;

/** Whether this member could be leader: it votes, and its disk can be relied on. */
export function canCampaign(s: RaftState): boolean {
  return s.memberships.canCampaign(s.id, s.commit) && !s.untrusted && !s.diskStalled;
}

/** Whether this member's promise to a leader forbids it to help elect `candidate` now. */
function isBlockedByLease(s: RaftState, candidate: MemberId): boolean {
  return s.now < s.promiseUntil && candidate !== s.promisee;
}

/**
 * Whether this member has a leader that lives, and helps nobody else into its place (thesis §4.2.3).
 *
 * "Lives" means heard within the shortest election timeout, with the link to it unbroken. A lost link is taken as the
 * death of the process, so that a killed leader is replaced at once; one broken link deposes nobody, because the others,
 * whose links are whole, still refuse. That step is safe only where nobody relies on the refusal: the promise behind
 * lease reads (../common/reads.ts) is kept to its end, whatever became of the link. `promiseUntil` is set when a heartbeat is
 * answered, on the same clock that is compared here, and outlives a restart through the hard state, so a leader whose
 * lease has not run out has a quorum of members none of which reaches the lines below for another candidate.
 */
function isBoundToLeader(s: RaftState, candidate: MemberId): boolean {
  if (isBlockedByLease(s, candidate)) return true;
  if (s.lead !== null) return isQuorumActive(s, s.lead);
  // Its own leader asks: it has resigned.
  if (s.leader === 0n || s.leader === candidate) return false;
  return !s.leaderLinkLost && s.now < s.leaderContact + s.options.electionTimeoutMs;
}

/** Looks at the clock; on everybody but a leader. */
export function tickElection(s: RaftState): void {
  const early = s.earlyElectionAt !== null && s.now >= s.earlyElectionAt && !isUnopposedCandidate(s);
  if (!early && s.now < s.electionDeadline) return;
  if (!canCampaign(s)) {
    s.earlyElectionAt = null;
    s.electionDeadline = s.now + s.electionTimeoutMs;
    return;
  }
  if (isBlockedByLease(s, s.id)) {
    if (s.earlyElectionAt !== null) s.earlyElectionAt = s.promiseUntil;
    s.electionDeadline = Math.max(s.electionDeadline, s.promiseUntil);
    return;
  }
  if (early) {
    s.earlyAttempts++;
    const pause = s.options.heartbeatIntervalMs;
    s.earlyElectionAt = s.earlyAttempts < maxEarlyAttempts ? s.now + s.random.between(0.5 * pause, pause) : null;
  }
  startPreVote(s);
}

/** Whether a candidate should wait for votes. Once one is refused, another may stand in this epoch and the votes be split. */
function isUnopposedCandidate(s: RaftState): boolean {
  return s.role === "candidate" && ![...s.votes.values()].includes(false);
}

/** The link to a peer broke. If it was the leader's, an election follows at once. */
export function onLeaderLinkLost(s: RaftState): void {
  s.leaderLinkLost = true;
  scheduleEarlyElection(s, 0);
}

/**
 * Plans an election ahead of the timeout. Members wait for different times, the preferred and then the lower ids less,
 * so that they do not split the votes.
 */
export function scheduleEarlyElection(s: RaftState, delayMs: number): void {
  if (s.earlyElectionAt !== null || s.earlyAttempts >= maxEarlyAttempts || !canCampaign(s)) return;
  const rivals = allVoters(s.memberships.active).filter((id) => id !== s.leader && id !== s.id);
  const rank = rivals.filter((id) => hasPrecedence(s, id)).length;
  const slot = s.options.heartbeatIntervalMs / 5;
  // A promise comes first; the others' ends a little later than one's own.
  const earliest = isBlockedByLease(s, s.id) ? s.promiseUntil + slot / 2 : s.now;
  s.earlyElectionAt = Math.max(s.now + delayMs, earliest) + slot * rank + s.random.between(0, slot / 4);
}

/** Whether a peer goes first where both could stand. */
function hasPrecedence(s: RaftState, peer: MemberId): boolean {
  const own = s.options.priority;
  const priority = s.priorities.get(peer) ?? own;
  return priority > own || (priority === own && peer < s.id);
}

function startPreVote(s: RaftState): void {
  // It must forget the leader: members that all believe in a dead one would refuse each other for ever (etcd#8334).
  setLeader(s, 0n);
  s.role = "preCandidate";
  s.votes.clear();
  s.votes.set(s.id, true);
  resetElectionTimeout(s);
  s.notice("debug", `starting a pre-vote for epoch ${s.epoch + 1}`);
  requestVotes(s, "preVote", false, 0);
  countVotes(s);
}

/** Stands for election in the next epoch. `transfer`: at the wish of the leader itself. */
export function startElection(s: RaftState, transfer: boolean): void {
  enterEpoch(s, s.epoch + 1, s.id);
  s.role = "candidate";
  setLeader(s, 0n);
  s.votes.clear();
  s.ack = null;
  resetElectionTimeout(s);
  s.voteWrite = s.barrier;
  s.notice("info", `starting an election in epoch ${s.epoch}${transfer ? ", asked by the leader" : ""}`);
  requestVotes(s, "vote", transfer, s.voteWrite);
}

function requestVotes(s: RaftState, type: "preVote" | "vote", transfer: boolean, after: number): void {
  const { lastIndex, lastEpoch } = s.log;
  for (const id of allVoters(s.memberships.active)) {
    if (id !== s.id) s.send(id, { type, lastIndex, lastEpoch, transfer }, after);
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

/** A candidate's own vote counts from when it is durable. */
export function onVoteDurable(s: RaftState): void {
  if (s.role !== "candidate" || s.writes.durable < s.voteWrite || s.votes.has(s.id)) return;
  s.votes.set(s.id, true);
  countVotes(s);
}

export function onPreVote(s: RaftState, from: MemberId, envelope: Envelope, m: VoteRequest): void {
  const proposedEpoch = envelope.epoch + 1;
  // A vote must become durable: who can't write would promise one that never comes, and the epoch would rise in vain.
  const couldVote = !s.untrusted && !s.diskStalled && !isBoundToLeader(s, from);
  const granted = proposedEpoch > s.epoch && couldVote && isLogUpToDate(s, m);
  // Both ask at once: one of them waits, or both would stand and split the votes.
  if (granted && s.role === "preCandidate" && hasPrecedence(s, from)) {
    becomeFollower(s, s.epoch, 0n, `${formatId(from)} takes precedence`);
  }
  // Whoever was found fit goes first.
  if (granted && s.earlyElectionAt !== null)
    s.earlyElectionAt = Math.max(s.earlyElectionAt, s.now + 0.5 * s.options.heartbeatIntervalMs);
  // The answer carries this member's own epoch, so that one that lags behind catches up (etcd#8501).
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
    s.notice("info", `votes for ${formatId(from)} in epoch ${s.epoch}`, { candidate: formatId(from) });
  }
  s.send(from, { type: "voteResponse", granted }, s.barrier);
}

function isLogUpToDate(s: RaftState, m: VoteRequest): boolean {
  return s.log.isUpToDate({ epoch: m.lastEpoch, index: m.lastIndex });
}

export function onPreVoteResponse(s: RaftState, from: MemberId, proposedEpoch: number, granted: boolean): boolean {
  if (s.role !== "preCandidate" || proposedEpoch !== s.epoch + 1) return false;
  recordVote(s, from, granted);
  return true;
}

export function onVoteResponse(s: RaftState, from: MemberId, epoch: number, granted: boolean): boolean {
  if (s.role !== "candidate" || epoch !== s.epoch) return false;
  recordVote(s, from, granted);
  return true;
}

/** Votes are a set: a repeated answer counts once, and the first one stands. */
function recordVote(s: RaftState, from: MemberId, granted: boolean): void {
  if (s.votes.has(from)) return;
  s.votes.set(from, granted);
  countVotes(s);
}

function becomeLeader(s: RaftState): void {
  if (!(s.role === "candidate" && s.vote === s.id))
    throw new InvariantViolation(`a ${s.role} that voted for ${formatId(s.vote)} cannot lead`);
  assert(
    hasQuorum(s.memberships.active, (id) => s.votes.get(id) === true),
    "elected without a quorum",
  );
  const { options, log, now } = s;
  const voters = allVoters(s.memberships.active);
  const grantedVotes = voters.filter((id) => s.votes.get(id) === true).length;
  const pending = log.lastIndex - s.commit;
  s.role = "leader";
  s.votes.clear();
  s.earlyElectionAt = null;
  s.lead = {
    progress: new Map(),
    noopIndex: log.lastIndex + 1,
    uncommittedBytes: log.bytesFrom(s.commit + 1) + pending * entryOverheadBytes,
    heartbeatRound: 0,
    nextHeartbeat: now + options.heartbeatIntervalMs,
    commitAtHeartbeat: s.commit,
    transfer: null,
    leaseForfeited: false,
    reads: new LeaderReads(),
    noticeAt: null,
  };
  setLeader(s, s.id);
  for (const id of allMembers(s.memberships.active)) {
    if (id !== s.id) addPeer(s, s.lead, id, s.lead.noopIndex);
  }
  s.notice("info", `won the election in epoch ${s.epoch} with ${grantedVotes} of ${voters.length} votes`, {
    votes: grantedVotes,
  });
  appendAsLeader(s, s.lead, EntryKind.noop, new Uint8Array(0));
}
