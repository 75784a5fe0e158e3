/**
 * Heartbeats (PING): followers learn that the leader is alive, and the leader confirms that it still leads.
 *
 * Each heartbeat round is numbered, and the responses echo that number and the leader's send time. Pings confirm
 * read indexes, extend leases, carry the commit index, detect lost messages in a session and show which peers are
 * reachable. A prospective leader pings the members that accepted its epoch, but those pings carry no commit index and
 * obtain no lease promise.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit } from "../common/log-updates.ts";
import { confirmReads } from "../common/reads.ts";
import { resendAckOrResync } from "./broadcast.ts";
import { onUnexpectedLeaderMessage } from "./discovery.ts";
import type { Envelope, Ping, Pong } from "./messages.ts";
import { checkIncarnation } from "./peer-health.ts";
import { recordLeaderContact } from "./role.ts";
import type { ZabState } from "./state.ts";

// The leader's side.

export function onPong(s: ZabState, from: MemberId, envelope: Envelope, m: Pong): boolean {
  const { leadership } = s;
  const p = leadership?.progress.get(from);
  if (leadership === null || p === undefined || m.round > leadership.heartbeatRound || m.sentAt > s.now) return false;
  if (!checkIncarnation(s, leadership, p, envelope, m.session)) return true;
  p.heartbeatRound = Math.max(p.heartbeatRound, m.round);
  // Cap the promise at this member's election timeout, because the clock drift allowance covers only that period.
  const leaseDurationMs = Math.min(m.leaseDurationMs, s.options.electionTimeoutMs);
  if (leaseDurationMs > 0) p.leaseExpiresAt = Math.max(p.leaseExpiresAt, m.sentAt + leaseDurationMs);
  if (s.role === "leader") confirmReads(s, leadership);
  return true;
}

// The follower's side.

export function onPing(s: ZabState, from: MemberId, envelope: Envelope, m: Ping): boolean {
  const { epoch, isEstablishedLeader } = envelope;
  if (epoch !== s.epoch || from !== s.joinedLeader || s.leadership !== null || m.toIncarnation !== s.incarnation) {
    return onUnexpectedLeaderMessage(s, from, envelope, m.session);
  }
  recordLeaderContact(s, isEstablishedLeader);
  // Compare the epoch to verify that the local entry is the leader's. A member that lost data may have a different
  // entry there.
  if (m.commitIndex > s.commit && s.currentEpoch === s.epoch && s.log.epochAt(m.commitIndex) === m.commitEpoch) {
    advanceCommit(s, m.commitIndex);
  }
  if (m.trusted && s.untrusted) {
    s.untrusted = false;
    s.saveState();
    s.notice("info", `${formatId(from)} has brought this member up to date: it can vote again`, {});
  }
  if (m.expectedCount > 0) resendAckOrResync(s, from, m.session, m.expectedCount);
  if (!m.wantsResponse) return true;
  const leaseDurationMs = isEstablishedLeader ? s.grantableLeaseMs : 0;
  if (leaseDurationMs > 0) {
    s.grantedLeaseExpiresAt = Math.max(s.grantedLeaseExpiresAt, s.now + leaseDurationMs);
    s.leaseHolder = from;
  }
  s.send(from, { type: "pong", session: m.session, round: m.round, sentAt: m.sentAt, leaseDurationMs });
  return true;
}
