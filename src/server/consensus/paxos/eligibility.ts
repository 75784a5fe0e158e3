/**
 * Rules shared by the pre-vote (election.ts) and phase 1 (proposer.ts): which members may campaign, when they campaign,
 * and which voters they contact.
 */

import type { MemberId } from "../../../environment.ts";
import { isQuorumActive } from "../common/peer-health.ts";
import { compareIds, isVoter } from "../membership.ts";
import type { PaxosState } from "./state.ts";

/**
 * Maximum number of early elections (before the election timeout) after losing a leader. Further elections wait for the
 * timeout.
 */
export const maxEarlyAttempts = 3;

/**
 * Returns true if this member may become leader: it is trusted, its disk is not stalled, and it is either a voter (in
 * the decided membership or an undecided one) or needed to finish a membership change.
 */
export function canCampaign(s: PaxosState): boolean {
  return (s.memberships.canCampaign(s.id, s.decided) || isNeededToFinishChange(s)) && !s.untrusted && !s.diskStalled;
}

/**
 * Returns true if no slot after the latest decided membership change is known to be decided. The new voters may not
 * know yet that they are voters, so a non-voter may campaign (a proposer need not be an acceptor). It brings them up to
 * date, and steps down once they have decided a slot.
 */
function isNeededToFinishChange(s: PaxosState): boolean {
  return s.membership.voters.length > 0 && s.decided === s.membershipSlot;
}

/** Returns true if a lease promise to a leader currently forbids this member to help elect `candidate`. */
export function isBlockedByLease(s: PaxosState, candidate: MemberId): boolean {
  return s.now < s.grantedLeaseExpiresAt && candidate !== s.leaseHolder;
}

/**
 * Returns true if this member must reject `candidate` because of a lease promise or a live leader (leader stickiness).
 * A leader counts itself as live while a quorum is active.
 *
 * For a follower, the leader is live if a message from it arrived within the minimum election timeout, it is not
 * suspected (../common/silence-detector.ts), and its link is up.
 *
 * A lost link is treated as a crash, so that a killed leader is replaced immediately. A single broken link cannot
 * depose the leader, because the members that are still connected reject the candidate. In contrast, the lease promise
 * that lease reads depend on (../common/reads.ts) holds until it expires, even if the link is lost or the member
 * restarts.
 */
export function isBoundToLeader(s: PaxosState, candidate: MemberId): boolean {
  if (isBlockedByLease(s, candidate)) return true;
  if (s.leadership !== null) return isQuorumActive(s, s.leadership);
  // Do not reject the current leader itself: if it is campaigning, it has already stepped down.
  if (s.leader === 0n || s.leader === candidate) return false;
  if (s.silence.isSuspected) return false;
  return !s.leaderLinkLost && s.now < s.lastLeaderContactAt + s.options.electionTimeoutMs;
}

/**
 * Returns true if this member is in phase 1 and is still receiving the parts of a promise. On a slow link, a promise
 * may take longer than an election timeout. Restarting the election would queue another full copy behind the first, and
 * the candidate would never win.
 */
export function isReceivingPromise({ candidacy, now, options }: PaxosState): boolean {
  if (candidacy === null) return false;
  return [...candidacy.contacted].some((id) => candidacy.isReceivingPromise(id, now, options.electionTimeoutMs));
}

/** Returns true if a large promise to this round's proposer, or its first values, may still be in transit. */
export function isExchangingWithProposer(s: PaxosState): boolean {
  return s.now < s.proposerTrafficAt + s.options.electionTimeoutMs;
}

/**
 * Returns true if this member should reject a pre-vote because the candidate, whose first undecided slot is
 * `firstSlot`, lags so far that this member could become leader sooner. That is the case if the decided values that the
 * candidate lacks exceed one message, or if the promise would exceed 1.5 times `maxInflightBytes`, which the link may
 * be unable to buffer.
 *
 * Counts each rejection in `s.lagRejections`, and rejects at most three times while there is no leader. The limit is
 * needed because the lagging candidate may be the only member that can reach a quorum, or every candidate may need an
 * equally large promise.
 */
export function rejectLaggingCandidate(s: PaxosState, firstSlot: number): boolean {
  const { log, decided, options } = s;
  if (firstSlot > log.lastIndex || !canCampaign(s)) return false;
  const lastSlotInOneMessage = log.sliceBytes(firstSlot, options.maxMessageBytes).at(-1)?.index ?? 0;
  if (lastSlotInOneMessage >= decided && log.bytesFrom(firstSlot) <= 1.5 * options.maxInflightBytes) return false;
  // The count is reset only when a leader is known, so all members eventually reach the limit and stop rejecting.
  s.lagRejections++;
  return s.lagRejections <= 3;
}

/**
 * Returns the sorted IDs that a proposer must contact: the current voters, and the voters of the latest membership
 * change in its log, which may have been chosen.
 */
export function electorate(s: PaxosState): readonly MemberId[] {
  const { membership } = s;
  const { active } = s.memberships;
  if (active === membership) return membership.voters;
  return [...new Set([...membership.voters, ...active.voters])].sort(compareIds);
}

/**
 * Returns true if `peer` should campaign before this member: it has a higher priority, or the same priority and a lower
 * ID.
 */
export function hasPrecedence(s: PaxosState, peer: MemberId): boolean {
  const ownPriority = s.priority;
  const priority = s.priorities.get(peer) ?? ownPriority;
  return priority > ownPriority || (priority === ownPriority && peer < s.id);
}

/**
 * Schedules an election before the election timeout. The delay is staggered by priority and then by ID, to avoid
 * dueling proposers. Does nothing if one is already scheduled, `maxEarlyAttempts` is reached, or this member may not
 * campaign.
 */
export function scheduleEarlyElection(s: PaxosState, delayMs: number): void {
  if (s.earlyElectionAt !== null || s.earlyElectionAttempts >= maxEarlyAttempts || !canCampaign(s)) return;
  const otherVoters = electorate(s).filter((id) => id !== s.leader && id !== s.id);
  // Non-voters campaign after all voters.
  const rank =
    otherVoters.filter((id) => hasPrecedence(s, id)).length +
    (isVoter(s.membership, s.id) ? 0 : s.membership.voters.length);
  const staggerMs = s.options.heartbeatIntervalMs / 5;
  // Wait for the lease promise to expire, with a margin because the other members' promises may expire slightly later.
  const earliest = isBlockedByLease(s, s.id) ? s.grantedLeaseExpiresAt + staggerMs / 2 : s.now;
  s.earlyElectionAt = Math.max(s.now + delayMs, earliest) + staggerMs * rank + s.random.between(0, staggerMs / 4);
}
