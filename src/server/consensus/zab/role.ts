/** Role transitions: joining a leader, accepting an epoch and stepping down. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { refuseForwardedReads, refuseLeaderReads } from "../common/reads.ts";
import type { ZabState } from "./state.ts";

/** Records the established leader, or 0n for none. If the leader changes, refuses the forwarded reads. */
export function setLeader(s: ZabState, leader: MemberId): void {
  if (leader === s.leader) return;
  refuseForwardedReads(s, "the leader changed");
  s.leader = leader;
  if (leader !== 0n) {
    s.failedAttempts = 0;
    s.isCutOff = false;
  }
  if (leader !== 0n && leader !== s.id) {
    s.notice("info", `following ${formatId(leader)} in epoch ${s.epoch}`, { leader: formatId(leader) });
  }
}

/** Picks a new randomized election timeout and restarts the timer. */
export function resetElectionTimeout(s: ZabState): void {
  const minTimeoutMs = s.options.electionTimeoutMs;
  s.randomizedTimeoutMs = s.random.between(minTimeoutMs, 2 * minTimeoutMs);
  s.electionDeadline = s.now + s.randomizedTimeoutMs;
}

/** Ends this member's leadership or its attempt to lead, and refuses the pending reads. */
export function endLeadership(s: ZabState, reason: string): void {
  if (s.leadership === null) return;
  s.notice(s.role === "leader" ? "warn" : "debug", `${s.role} steps down in epoch ${s.epoch}: ${reason}`);
  refuseLeaderReads(s, s.leadership, reason);
  s.leadership = null;
}

/** Becomes a follower without a leader. */
export function stepDown(s: ZabState, reason: string): void {
  endLeadership(s, reason);
  s.role = "follower";
  s.lastLeaderContact = Number.NEGATIVE_INFINITY;
  setLeader(s, 0n);
  resetElectionTimeout(s);
}

/**
 * Accepts a higher epoch, after which this member acknowledges nothing from earlier epochs. The epoch is persisted
 * before it is acknowledged.
 * @param from the prospective leader that proposed the epoch, or 0n if the epoch already has an established leader.
 */
export function acceptEpoch(s: ZabState, epoch: number, from: MemberId): void {
  assert(epoch > s.epoch, `epoch ${epoch} is not higher than the accepted epoch ${s.epoch}`);
  s.epoch = epoch;
  s.acceptedFrom = from;
  s.ack = null;
  s.saveState();
}

/** Joins `leader`, an established or prospective leader, and resets the stream of proposals. */
export function joinLeader(s: ZabState, leader: MemberId, reason: string): void {
  endLeadership(s, reason);
  s.role = "follower";
  s.joinedLeader = leader;
  s.leaderLinkLost = false;
  s.stream = null;
  s.ack = null;
  setLeader(s, 0n);
  resetElectionTimeout(s);
}

/**
 * Records a message from the joined leader and restarts the election timer. `isEstablishedLeader` is true if that
 * leader is established.
 */
export function recordLeaderContact(s: ZabState, isEstablishedLeader: boolean): void {
  if (s.role === "preCandidate") s.role = "follower";
  s.silence.recordMessage(s.joinedLeader, s.epoch, s.now);
  s.lastLeaderContact = s.now;
  // A crashed leader's last messages may arrive after its link is reported lost. The first message after a link loss
  // therefore schedules an early election, which a second message cancels.
  s.earlyElectionAt = s.leaderLinkLost ? s.now + 2 * s.options.heartbeatIntervalMs : null;
  s.leaderLinkLost = false;
  s.electionDeadline = s.now + s.randomizedTimeoutMs;
  if (isEstablishedLeader && s.leader === 0n) setLeader(s, s.joinedLeader);
}
