/** Enters rounds, follows a leader, steps down, and picks the election timeout. */

import type { MemberId } from "../../../environment.ts";
import { InvariantViolation } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { refuseForwardedReads, refuseLeaderReads } from "../common/reads.ts";
import { isVoter } from "../membership.ts";
import type { PaxosState } from "./state.ts";

/**
 * Enters a higher round, promised to `proposer` (0n if it is not promised yet). The round is persisted before any
 * message that depends on it is sent. A promise is never withdrawn within a round, so a candidate that steps down keeps
 * its promise to itself.
 */
export function enterRound(s: PaxosState, round: number, proposer: MemberId): void {
  if (round <= s.round) throw new InvariantViolation(`round ${round} is not higher than the current round ${s.round}`);
  s.epoch = round;
  s.proposer = proposer;
  s.leaderDecided = 0;
  s.promisesSent = 0;
  s.proposerTrafficAt = Number.NEGATIVE_INFINITY;
  s.saveState();
}

/**
 * Follows `leader` (0n if unknown) in the current or a higher round. A higher round is recorded as promised to its
 * leader, because accepting a value implies a promise.
 */
export function becomeFollower(s: PaxosState, round: number, leader: MemberId, reason: string): void {
  if (round > s.round) enterRound(s, round, leader);
  if (s.role !== "follower") {
    s.notice(s.role === "leader" ? "warn" : "debug", `${s.role} becomes a follower: ${reason}`, {
      leader: formatId(leader),
    });
  }
  if (s.leadership !== null) {
    refuseLeaderReads(s, s.leadership, reason);
    s.leadership = null;
  }
  s.role = "follower";
  s.candidacy = null;
  s.preVotes.clear();
  s.ack = null;
  setLeader(s, leader);
  resetElectionTimeout(s);
}

/** Records the leader (0n if unknown). If it changes, the reads forwarded to the previous leader are refused. */
export function setLeader(s: PaxosState, leader: MemberId): void {
  if (leader === s.leader) return;
  refuseForwardedReads(s, "the leader changed");
  s.leader = leader;
  if (leader !== 0n) {
    s.leaderLinkLost = false;
    s.earlyElectionAt = null;
    s.earlyElectionAttempts = 0;
    s.lagRejections = 0;
    s.proposerTrafficAt = Number.NEGATIVE_INFINITY;
    if (leader !== s.id)
      s.notice("info", `following ${formatId(leader)} in round ${s.round}`, { leader: formatId(leader) });
  }
}

/**
 * Picks a new randomized election timeout, between 1 and 2 times `options.electionTimeoutMs` for a voter and between 2
 * and 3 times for a non-voter. If priorities differ, the voters with the highest priority pick from the first half of
 * their range and the others from the second.
 */
export function resetElectionTimeout(s: PaxosState): void {
  const minTimeoutMs = s.options.electionTimeoutMs;
  let low = minTimeoutMs;
  let high = 2 * minTimeoutMs;
  const { higherCount, lowerCount } = rankByPriority(s);
  if (higherCount > 0) low = 1.5 * minTimeoutMs;
  else if (lowerCount > 0) high = 1.5 * minTimeoutMs;
  // A non-voter may have to campaign (eligibility.ts), but it times out after all voters.
  if (!isVoter(s.membership, s.id)) [low, high] = [2 * minTimeoutMs, 3 * minTimeoutMs];
  s.electionTimeoutMs = s.random.between(low, high);
  s.electionDeadline = s.now + s.electionTimeoutMs;
}

/** Counts the other voters that announced a higher or a lower priority than this member's. */
function rankByPriority(s: PaxosState): { readonly higherCount: number; readonly lowerCount: number } {
  let higherCount = 0;
  let lowerCount = 0;
  const { voters } = s.membership;
  for (const [id, priority] of s.priorities) {
    if (!voters.includes(id)) continue;
    if (priority > s.priority) higherCount++;
    else if (priority < s.priority) lowerCount++;
  }
  return { higherCount, lowerCount };
}

/**
 * Handles a message that only the leader of `round` sends, and follows the sender. Returns false if the round already
 * has a different leader.
 */
export function onLeaderMessage(s: PaxosState, from: MemberId, round: number): boolean {
  const wasLinkLost = s.leaderLinkLost && round === s.round;
  if (round > s.round) {
    becomeFollower(s, round, from, `${formatId(from)} leads round ${round}`);
  } else if (s.role === "leader" || (s.leader !== 0n && s.leader !== from)) {
    s.notice(
      "warn",
      `${formatId(from)} claims to lead round ${round}, but that round's leader is ${formatId(s.leader)}`,
      {
        from: formatId(from),
      },
    );
    return false;
  } else if (s.role !== "follower") {
    becomeFollower(s, round, from, `${formatId(from)} leads this round`);
  } else {
    setLeader(s, from);
  }
  // A member that learned of this round indirectly has not promised it yet. Record the promise to the leader.
  if (s.proposer === 0n) {
    s.proposer = from;
    s.saveState();
  }
  s.silence.recordMessage(from, round, s.now);
  s.lastLeaderContactAt = s.now;
  s.leaderLinkLost = false;
  // A crashed leader's last message may arrive after the link loss is reported, so only a second message cancels the
  // early election.
  s.earlyElectionAt = wasLinkLost ? s.now + 2 * s.options.heartbeatIntervalMs : null;
  s.earlyElectionAttempts = 0;
  s.electionDeadline = s.now + s.electionTimeoutMs;
  return true;
}
