/**
 * Becoming the leader of a round.
 *
 *     follower --timeout, link lost--> preCandidate --a quorum would promise--> candidate --a quorum promised--> leader
 *         ^                                 |                                       |
 *         +---- a leader is heard, or too many say no, or a higher round -----------+
 *
 * Safety is phase 1's (proposer.ts); this room sees to it that somebody gets through it, and that nobody disturbs who
 * has. A survey changes nothing on either side, so a member that nobody needs as leader (cut off, removed, far behind)
 * does not raise rounds. Who meets a higher round, or too many refusals, steps back for a random time: so duels end.
 */
import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import {
  canCampaign,
  electorate,
  hasPrecedence,
  isBlockedByLease,
  isBoundToLeader,
  isReceivingPromise,
  maxEarlyAttempts,
  rejectLaggingCandidate,
  scheduleEarlyElection,
} from "./eligibility.ts";
import type { Envelope } from "./messages.ts";
import { repeatPrepare, startElection } from "./proposer.ts";
import { hasPhase1, phase1Possible } from "./quorums.ts";
import { becomeFollower, resetElectionTimeout, setLeader } from "./role.ts";
import type { PaxosState } from "./state.ts";

/** Looks at the clock; on everybody but a leader. */
export function tickElection(s: PaxosState): void {
  const early = s.earlyElectionAt !== null && s.now >= s.earlyElectionAt && !isUncontested(s);
  if ((!early && s.now < s.electionDeadline) || isReceivingPromise(s)) {
    if (s.candidacy !== null) repeatPrepare(s, s.candidacy);
    return;
  }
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

/** Whether a candidate should wait for promises. Once one is refused, another may prepare this round, too. */
function isUncontested(s: PaxosState): boolean {
  return s.candidacy !== null && s.candidacy.refused.size === 0;
}

/** The link to a peer broke. If it was the leader's, an election follows at once. */
export function onLeaderLinkLost(s: PaxosState): void {
  s.leaderLinkLost = true;
  scheduleEarlyElection(s, 0);
}

function startPreVote(s: PaxosState): void {
  // It must forget the leader: members that all believe in a dead one would refuse each other for ever (etcd#8334).
  setLeader(s, 0n);
  s.role = "preCandidate";
  s.candidacy = null;
  s.preVotes.clear();
  s.preVotes.set(s.id, true);
  resetElectionTimeout(s);
  s.notice("debug", `starting a pre-vote for round ${s.round + 1}`);
  for (const id of electorate(s)) if (id !== s.id) s.send(id, { type: "survey", first: s.decided + 1 });
  tallyPreVotes(s);
}

function tallyPreVotes(s: PaxosState): void {
  const { preVotes, phase2 } = s;
  const yes = (id: MemberId): boolean => preVotes.get(id) === true;
  const no = (id: MemberId): boolean => preVotes.get(id) === false;
  for (const membership of [s.membership, s.memberships.active]) {
    if (phase1Possible(membership, phase2, no)) continue;
    const refusing = [...preVotes].filter(([, granted]) => !granted).map(([id]) => formatId(id));
    return becomeFollower(s, s.round, 0n, `refused by ${refusing.join(", ")}`);
  }
  if (hasPhase1(s.membership, phase2, yes) && hasPhase1(s.memberships.active, phase2, yes)) startElection(s, false);
}

export function onPreVote(s: PaxosState, from: MemberId, envelope: Envelope, first: number): void {
  const requestedRound = envelope.round + 1;
  // A promise must become durable: who can't write would hold out one that never comes, and the round would rise in vain.
  const couldPromise = !s.untrusted && !s.diskStalled && !isBoundToLeader(s, from);
  const isEligible = requestedRound > s.round && couldPromise && first > s.log.base.index;
  const granted = isEligible && !isReceivingPromise(s) && !rejectLaggingCandidate(s, first);
  // Both ask at once: one of them waits, or both would prepare the same round and neither get it.
  if (granted && s.role === "preCandidate" && hasPrecedence(s, from)) {
    becomeFollower(s, s.round, 0n, `${formatId(from)} takes precedence`);
  }
  // Whoever was found fit goes first.
  if (granted && s.earlyElectionAt !== null)
    s.earlyElectionAt = Math.max(s.earlyElectionAt, s.now + 0.5 * s.options.heartbeatIntervalMs);
  // The answer carries this member's own round, so that one that lags behind catches up.
  s.send(from, { type: "surveyResponse", requestedRound, granted });
}

/** Answers are a set: a repeated one counts once, and the first one stands. */
export function onPreVoteResponse(s: PaxosState, from: MemberId, requestedRound: number, granted: boolean): boolean {
  if (s.role !== "preCandidate" || requestedRound !== s.round + 1) return false;
  if (s.preVotes.has(from)) return true;
  s.preVotes.set(from, granted);
  tallyPreVotes(s);
  return true;
}
