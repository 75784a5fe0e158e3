/**
 * Leader election for Multi-Paxos.
 *
 *     follower --timeout, link lost--> preCandidate --a quorum would promise--> candidate --a quorum promised--> leader
 *         ^                                 |                                       |
 *         +---- leader contact, too many rejections, or a higher round -------------+
 *
 * Phase 1 (proposer.ts) provides safety. This module provides liveness: it lets one proposer complete phase 1, and
 * keeps others from disrupting it. A pre-vote changes no persistent state, so a partitioned, removed or lagging member
 * does not raise the round. A candidate that sees a higher round or too many rejections backs off for a random time,
 * which resolves dueling proposers.
 */
import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import {
  canCampaign,
  electorate,
  hasPrecedence,
  isBlockedByLease,
  isBoundToLeader,
  isExchangingWithProposer,
  isReceivingPromise,
  maxEarlyAttempts,
  rejectLaggingCandidate,
  scheduleEarlyElection,
} from "./eligibility.ts";
import type { Envelope } from "./messages.ts";
import { resendPrepare, startElection } from "./proposer.ts";
import { hasPhase1Quorum, isPhase1QuorumPossible } from "./quorums.ts";
import { becomeFollower, onLeaderMessage, resetElectionTimeout, setLeader } from "./role.ts";
import type { PaxosState } from "./state.ts";

/**
 * Handles a tick on a non-leader: starts a pre-vote if an election is due and this member may campaign. A candidate
 * that is still waiting for promises resends its prepare instead.
 */
export function tickElection(s: PaxosState): void {
  if (isExchangingWithProposer(s)) return;
  const isEarlyElectionDue = s.earlyElectionAt !== null && s.now >= s.earlyElectionAt && !isUncontested(s);
  if ((!isEarlyElectionDue && s.now < s.electionDeadline) || isReceivingPromise(s)) {
    if (s.candidacy !== null) resendPrepare(s, s.candidacy);
    return;
  }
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
  if (isEarlyElectionDue) {
    if (!s.silence.isAheadOfPeers(s.round, s.now)) s.earlyElectionAttempts++;
    const retryIntervalMs = s.options.heartbeatIntervalMs;
    s.earlyElectionAt =
      s.earlyElectionAttempts < maxEarlyAttempts
        ? s.now + s.random.between(0.5 * retryIntervalMs, retryIntervalMs)
        : null;
  }
  startPreVote(s);
}

/**
 * Whether a candidate has had no refusals, and should therefore keep waiting for promises. A refusal suggests that
 * another proposer is preparing the same round.
 */
function isUncontested(s: PaxosState): boolean {
  return s.candidacy !== null && s.candidacy.refused.size === 0;
}

/** Handles the loss of the connection to the leader by scheduling an early election. */
export function onLeaderLinkLost(s: PaxosState): void {
  s.leaderLinkLost = true;
  scheduleEarlyElection(s, 0);
}

/** Postpones elections while a large frame delays the leader's heartbeats or phase 1. */
export function onFrameProgress(s: PaxosState, peer: MemberId, direction: "in" | "out"): void {
  if (s.candidacy !== null) {
    s.candidacy.trafficAt.set(peer, s.now);
  } else if (peer === s.leader) {
    if (direction === "in" && !s.leaderLinkLost) onLeaderMessage(s, peer, s.round);
  } else if (peer === s.proposer && s.leader === 0n && s.role === "follower") {
    s.proposerTrafficAt = s.now;
    s.electionDeadline = s.now + s.electionTimeoutMs;
  }
}

function startPreVote(s: PaxosState): void {
  // Forget the leader. Otherwise members that all still follow a dead leader would reject each other forever
  // (etcd#8334).
  setLeader(s, 0n);
  s.role = "preCandidate";
  s.candidacy = null;
  s.preVotes.clear();
  s.preVotes.set(s.id, true);
  resetElectionTimeout(s);
  s.notice("debug", `starting a pre-vote for round ${s.round + 1}`);
  for (const id of electorate(s)) if (id !== s.id) s.send(id, { type: "preVote", firstSlot: s.decided + 1 });
  tallyPreVotes(s);
}

/**
 * Starts phase 1 once a phase 1 quorum of both the decided and the latest membership has granted the pre-vote. Becomes
 * a follower if either quorum is no longer possible.
 */
function tallyPreVotes(s: PaxosState): void {
  const { preVotes, phase2 } = s;
  const hasGranted = (id: MemberId): boolean => preVotes.get(id) === true;
  const hasRejected = (id: MemberId): boolean => preVotes.get(id) === false;
  for (const membership of [s.membership, s.memberships.active]) {
    if (isPhase1QuorumPossible(membership, phase2, hasRejected)) continue;
    const rejectedBy = [...preVotes].filter(([, granted]) => !granted).map(([id]) => formatId(id));
    return becomeFollower(s, s.round, 0n, `pre-vote rejected by ${rejectedBy.join(", ")}`);
  }
  if (hasPhase1Quorum(s.membership, phase2, hasGranted) && hasPhase1Quorum(s.memberships.active, phase2, hasGranted))
    startElection(s, false);
}

/** Grants or rejects a pre-vote for the sender's next round. `firstSlot` is the sender's first undecided slot. */
export function onPreVote(s: PaxosState, from: MemberId, envelope: Envelope, firstSlot: number): void {
  const requestedRound = envelope.round + 1;
  // A promise must be persisted. A member that cannot write must not grant the pre-vote, or the round would be raised
  // in vain.
  const couldPromise = !s.untrusted && !s.diskStalled && !isBoundToLeader(s, from);
  const isEligible = requestedRound > s.round && couldPromise && firstSlot > s.log.base.index;
  const isInPhase1 = isReceivingPromise(s) || (from !== s.proposer && isExchangingWithProposer(s));
  const granted = isEligible && !isInPhase1 && !rejectLaggingCandidate(s, firstSlot);
  // If two members run a pre-vote at once, one yields. Otherwise both would prepare the same round, and possibly
  // neither would win.
  if (granted && s.role === "preCandidate" && hasPrecedence(s, from)) {
    becomeFollower(s, s.round, 0n, `${formatId(from)} takes precedence`);
  }
  // Delay this member's early election, so that the candidate that it just supported goes first.
  if (granted && s.earlyElectionAt !== null)
    s.earlyElectionAt = Math.max(s.earlyElectionAt, s.now + 0.5 * s.options.heartbeatIntervalMs);
  // The response carries this member's round, so that a lagging peer catches up.
  s.send(from, { type: "preVoteResponse", requestedRound, granted });
}

/** Records a pre-vote response. Only the first one from each peer counts. Returns false if the response is stale. */
export function onPreVoteResponse(s: PaxosState, from: MemberId, requestedRound: number, granted: boolean): boolean {
  if (s.role !== "preCandidate" || requestedRound !== s.round + 1) return false;
  if (s.preVotes.has(from)) return true;
  s.preVotes.set(from, granted);
  tallyPreVotes(s);
  return true;
}
