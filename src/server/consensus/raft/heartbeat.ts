/**
 * Heartbeats show followers that the leader is alive, and confirm its leadership.
 *
 * Each heartbeat round has a number. Responses echo that number and the leader's send time. They confirm read indexes,
 * extend the lease, unblock an in-flight window whose messages were lost, and show which peers are reachable.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit } from "../common/log-updates.ts";
import { acceptResponse } from "../common/peer-health.ts";
import { confirmReads } from "../common/reads.ts";
import type { Heartbeat, HeartbeatResponse } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { onLeaderMessage } from "./role.ts";
import { sendAppend } from "./sending.ts";
import type { RaftState } from "./state.ts";

// The leader's side.

/** Returns false if this member is not replicating to the sender, or the response echoes a future round or time. */
export function onHeartbeatResponse(
  s: RaftState,
  from: MemberId,
  incarnation: number,
  untrusted: boolean,
  m: HeartbeatResponse,
): boolean {
  const { leadership } = s;
  const p = leadership?.progress.get(from);
  if (leadership === null || p === undefined || m.round > leadership.heartbeatRound || m.sentAt > s.now) return false;
  if (!acceptResponse(s, leadership, p, incarnation, m.session, untrusted)) return true;
  p.heartbeatRound = Math.max(p.heartbeatRound, m.round);
  // The clock drift allowance assumes this member's election timeout, so cap longer promises at that value.
  const leaseDurationMs = Math.min(m.leaseDurationMs, s.options.electionTimeoutMs);
  if (leaseDurationMs > 0) p.leaseExpiresAt = Math.max(p.leaseExpiresAt, m.sentAt + leaseDurationMs);
  p.paused = false;
  // Appends in flight may have been lost. An empty append detects that, even when the window is full.
  if (p.state === "probe") sendAppend(s, p);
  else if (p.state === "replicate") checkForLoss(s, p);
  confirmReads(s, leadership);
  return true;
}

/**
 * Sends an empty append to detect lost entries. The check is rate-limited, because reads start heartbeat rounds far
 * more often than messages are lost.
 */
function checkForLoss(s: RaftState, p: Progress): void {
  const isAwaitingAck = p.windowFull || (p.match < s.log.lastIndex && p.next > s.log.lastIndex);
  if (!isAwaitingAck || s.now < p.nextLossCheckAt) return;
  p.nextLossCheckAt = s.now + s.options.heartbeatIntervalMs / 2;
  sendAppend(s, p);
}

// The follower's side.

/** Returns false if the heartbeat is dropped because `epoch` already has a different leader. */
export function onHeartbeat(s: RaftState, from: MemberId, epoch: number, m: Heartbeat): boolean {
  if (epoch < s.epoch) {
    // The response carries the higher epoch, which makes the stale leader step down. This also lets this member rejoin
    // if it is the only one in that epoch.
    s.send(from, { type: "heartbeatResponse", session: m.session, round: 0, sentAt: 0, leaseDurationMs: 0 });
    return true;
  }
  if (!onLeaderMessage(s, from, epoch)) return false;
  // Comparing the epoch ensures that this log has the leader's entry at that index. A member that lost data may have a
  // different one.
  if (m.commitIndex > s.commit && s.log.epochAt(m.commitIndex) === m.commitEpoch) advanceCommit(s, m.commitIndex);
  if (m.trusted && s.untrusted && m.toIncarnation === s.incarnation) {
    s.untrusted = false;
    // This member may have lost its vote in this epoch. Record a vote for the current leader, so that it cannot vote
    // for another candidate.
    if (s.vote === 0n) s.vote = from;
    s.saveState();
    s.notice("info", `${formatId(from)} has brought this member up to date: it can vote again`, {});
  }
  if (!m.wantsResponse) return true;
  const leaseDurationMs = s.grantableLeaseMs;
  if (leaseDurationMs > 0) {
    s.grantedLeaseExpiresAt = Math.max(s.grantedLeaseExpiresAt, s.now + leaseDurationMs);
    s.leaseHolder = from;
  }
  s.send(from, { type: "heartbeatResponse", session: m.session, round: m.round, sentAt: m.sentAt, leaseDurationMs });
  return true;
}
