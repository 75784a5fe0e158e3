/** Handles entering an epoch, following a leader, stepping down, and choosing the election timeout. */

import type { MemberId } from "../../../environment.ts";
import { InvariantViolation } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { refuseForwardedReads, refuseLeaderReads } from "../common/reads.ts";
import type { RaftState } from "./state.ts";

/**
 * Enters a higher epoch with the given vote (0n for none). Both are persisted before any message that depends on them
 * is sent. The vote is never cleared within an epoch, so a candidate that steps down keeps it (CCF#8094,
 * nats-server#5314).
 */
export function enterEpoch(s: RaftState, epoch: number, vote: MemberId): void {
  if (epoch <= s.epoch)
    throw new InvariantViolation(`new epoch ${epoch} is not greater than the current epoch ${s.epoch}`);
  s.epoch = epoch;
  s.vote = vote;
  s.saveState();
}

/** Follows `leader` (0n if unknown) in the current or a higher epoch. */
export function becomeFollower(s: RaftState, epoch: number, leader: MemberId, reason: string): void {
  if (epoch > s.epoch) enterEpoch(s, epoch, 0n);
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
  s.votes.clear();
  s.ack = null;
  setLeader(s, leader);
  resetElectionTimeout(s);
}

export function setLeader(s: RaftState, leader: MemberId): void {
  if (leader === s.leader) return;
  refuseForwardedReads(s, "the leader changed");
  s.leader = leader;
  if (leader !== 0n) {
    s.leaderLinkLost = false;
    s.earlyElectionAt = null;
    s.earlyElectionAttempts = 0;
    if (leader !== s.id)
      s.notice("info", `following ${formatId(leader)} in epoch ${s.epoch}`, { leader: formatId(leader) });
  }
}

/**
 * Picks a new randomized election timeout. If priorities differ, the voters with the highest priority pick from the
 * first half of the range and the others from the second.
 */
export function resetElectionTimeout(s: RaftState): void {
  const minTimeoutMs = s.options.electionTimeoutMs;
  let low = minTimeoutMs;
  let high = 2 * minTimeoutMs;
  const { higherCount, lowerCount } = rankByPriority(s);
  if (higherCount > 0) low = 1.5 * minTimeoutMs;
  else if (lowerCount > 0) high = 1.5 * minTimeoutMs;
  s.electionTimeoutMs = s.random.between(low, high);
  s.electionDeadline = s.now + s.electionTimeoutMs;
}

/** Counts the other voters that announced a higher or a lower priority than this member's. */
export function rankByPriority(s: RaftState): { readonly higherCount: number; readonly lowerCount: number } {
  let higherCount = 0;
  let lowerCount = 0;
  for (const [id, priority] of s.priorities) {
    const { voters, outgoing } = s.memberships.active;
    if (!voters.includes(id) && !outgoing.includes(id)) continue;
    if (priority > s.priority) higherCount++;
    else if (priority < s.priority) lowerCount++;
  }
  return { higherCount, lowerCount };
}

/**
 * Handles a message that only the leader of `epoch` sends, and follows the sender. Returns false if the epoch already
 * has a different leader.
 */
export function onLeaderMessage(s: RaftState, from: MemberId, epoch: number): boolean {
  const wasLinkLost = s.leaderLinkLost && epoch === s.epoch;
  if (epoch > s.epoch) {
    becomeFollower(s, epoch, from, `${formatId(from)} leads epoch ${epoch}`);
  } else if (s.role === "leader" || (s.leader !== 0n && s.leader !== from)) {
    s.notice("warn", `${formatId(from)} claims to lead epoch ${epoch}, which ${formatId(s.leader)} leads`, {
      from: formatId(from),
    });
    return false;
  } else if (s.role !== "follower") {
    becomeFollower(s, epoch, from, `${formatId(from)} leads this epoch`);
  } else {
    setLeader(s, from);
  }
  s.silence.recordMessage(from, epoch, s.now);
  s.lastLeaderContactAt = s.now;
  s.leaderLinkLost = false;
  // A crashed leader's last message may arrive after the link loss is reported, so only a second message cancels the
  // early election.
  s.earlyElectionAt = wasLinkLost ? s.now + 2 * s.options.heartbeatIntervalMs : null;
  s.earlyElectionAttempts = 0;
  s.electionDeadline = s.now + s.electionTimeoutMs;
  return true;
}
