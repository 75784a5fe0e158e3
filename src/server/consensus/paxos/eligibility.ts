/**
 * Who may stand for leadership, when, and whom it asks: what both the survey (election.ts) and phase 1 (proposer.ts) go by.
 */

import type { MemberId } from "../../../environment.ts";
import { isQuorumActive } from "../common/peer-health.ts";
import { ascending, isVoter } from "../membership.ts";
import type { PaxosState } from "./state.ts";

/** Elections ahead of the timeout that follow one loss of a leader; after them, timeouts decide. */
export const maxEarlyAttempts = 3;

/** Whether this member could be leader: it votes or is needed, and its disk can be relied on. */
export function canCampaign(s: PaxosState): boolean {
  return (s.memberships.canCampaign(s.id, s.decided) || isNeededToFinishChange(s)) && !s.untrusted && !s.diskStalled;
}

/**
 * Whether this member votes no more, but knows of nothing decided by those that took over. They may not even know that
 * they vote: a proposer need not be an acceptor, so it brings them forward, and gives up when they have decided something.
 */
function isNeededToFinishChange(s: PaxosState): boolean {
  return s.membership.voters.length > 0 && s.decided === s.changedAt;
}

/** Whether this member's promise to a leader forbids it to help elect `candidate` now. */
export function isBlockedByLease(s: PaxosState, candidate: MemberId): boolean {
  return s.now < s.promiseUntil && candidate !== s.promisee;
}

/**
 * Whether this member has a leader that lives, and helps nobody else into its place.
 *
 * "Lives" means heard within the shortest election timeout, with the link to it unbroken. A lost link is taken as the
 * death of the process, so that a killed leader is replaced at once; one broken link deposes nobody, because the others,
 * whose links are whole, still refuse. That step is safe only where nobody relies on the refusal: the promise behind
 * lease reads (../common/reads.ts) is kept to its end, whatever became of the link, and over a restart.
 */
export function isBoundToLeader(s: PaxosState, candidate: MemberId): boolean {
  if (isBlockedByLease(s, candidate)) return true;
  if (s.lead !== null) return isQuorumActive(s, s.lead);
  // Its own leader asks: it has resigned.
  if (s.leader === 0n || s.leader === candidate) return false;
  return !s.leaderLinkLost && s.now < s.leaderContact + s.options.electionTimeoutMs;
}

/**
 * Whether this member prepares a round and parts of promises are coming in. All that was accepted may take longer than an
 * election timeout on a slow link: who began anew then would be told all of it again, behind the rest, and never lead.
 */
export function isReceivingPromise({ candidacy, now, options }: PaxosState): boolean {
  if (candidacy === null) return false;
  return [...candidacy.contacted].some((id) => candidacy.isReceivingPromise(id, now, options.electionTimeoutMs));
}

/**
 * Whether this member should lead rather than one that knows of decisions before `first` only, because that one would have to
 * be told too much before it led: more than a message of decisions, or far more than a leader sends without an answer, which
 * the link may not hold at once. Without a leader for long, others pass all the same: perhaps only they are heard by enough, or
 * all hold as much.
 */
export function rejectLaggingCandidate(s: PaxosState, first: number): boolean {
  const { log, decided, options } = s;
  if (first > log.lastIndex || !canCampaign(s)) return false;
  const inOneMessage = log.sliceBytes(first, options.maxMessageBytes).at(-1)?.index ?? 0;
  if (inOneMessage >= decided && log.bytesFrom(first) <= 1.5 * options.maxInflightBytes) return false;
  // All must let it pass at the same time in the end: each counts from the last leader, and goes on letting pass.
  s.lagRejections++;
  return s.lagRejections <= 3;
}

/** Whom a proposer has to ask, sorted: who votes now, and who will if the newest change in its log was chosen. */
export function electorate(s: PaxosState): readonly MemberId[] {
  const { membership } = s;
  const { active } = s.memberships;
  if (active === membership) return membership.voters;
  return [...new Set([...membership.voters, ...active.voters])].sort(ascending);
}

/** Whether a peer goes first where both could stand. */
export function hasPrecedence(s: PaxosState, peer: MemberId): boolean {
  const own = s.options.priority;
  const priority = s.priorities.get(peer) ?? own;
  return priority > own || (priority === own && peer < s.id);
}

/**
 * Plans an election ahead of the timeout. Members wait for different times, the preferred and then the lower ids less,
 * so that they do not get into each other's way.
 */
export function scheduleEarlyElection(s: PaxosState, delayMs: number): void {
  if (s.earlyElectionAt !== null || s.earlyAttempts >= maxEarlyAttempts || !canCampaign(s)) return;
  const rivals = electorate(s).filter((id) => id !== s.leader && id !== s.id);
  // Who does not vote goes last.
  const rank =
    rivals.filter((id) => hasPrecedence(s, id)).length + (isVoter(s.membership, s.id) ? 0 : s.membership.voters.length);
  const slot = s.options.heartbeatIntervalMs / 5;
  // A promise comes first; the others' ends a little later than one's own.
  const earliest = isBlockedByLease(s, s.id) ? s.promiseUntil + slot / 2 : s.now;
  s.earlyElectionAt = Math.max(s.now + delayMs, earliest) + slot * rank + s.random.between(0, slot / 4);
}
