/**
 * Heartbeats show followers that the leader is alive, confirm its leadership, and detect lost messages.
 *
 * Heartbeats carry a sequence number (`heartbeatSeq`, stored as `heartbeatRound`), which is unrelated to the Paxos
 * round. Responses echo that number and the leader's send time. They confirm read indexes, extend the lease, and report
 * the first range of slots that the peer lacks. The leader retransmits those of them that it sent before the heartbeat.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import { acceptResponse } from "../common/peer-health.ts";
import { confirmReads } from "../common/reads.ts";
import { firstSlotAfterGap, lastContiguousSlot, learnDecided } from "./acceptor.ts";
import type { Heartbeat, HeartbeatResponse } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { onLeaderMessage } from "./role.ts";
import { retransmit, sendEmptyAccept } from "./sending.ts";
import type { PaxosState } from "./state.ts";

// The leader's side.

/** Returns false if this member is not the leader, does not replicate to the sender, or the response is impossible. */
export function onHeartbeatResponse(
  s: PaxosState,
  from: MemberId,
  incarnation: number,
  untrusted: boolean,
  m: HeartbeatResponse,
): boolean {
  const { leadership } = s;
  const p = leadership?.progress.get(from);
  if (leadership === null || p === undefined) return false;
  // Drop impossible responses: a future sequence number or send time, or more slots than the leader has.
  if (m.heartbeatSeq > leadership.heartbeatRound || m.sentAt > s.now || m.lastContiguous > s.log.lastIndex)
    return false;
  if (!acceptResponse(s, leadership, p, incarnation, m.session, untrusted)) return true;
  p.heartbeatRound = Math.max(p.heartbeatRound, m.heartbeatSeq);
  // The clock drift allowance assumes this member's election timeout, so cap longer lease promises at that value.
  const leaseDurationMs = Math.min(m.leaseDurationMs, s.options.electionTimeoutMs);
  if (leaseDurationMs > 0) p.leaseExpiresAt = Math.max(p.leaseExpiresAt, m.sentAt + leaseDurationMs);
  updatePeerProgress(s, p, m);
  confirmReads(s, leadership);
  return true;
}

/** Resumes replication after a probe or a snapshot. During replication, recovers lost values and acknowledgements. */
function updatePeerProgress(
  s: PaxosState,
  p: Progress,
  { heartbeatSeq, lastContiguous, firstAfterGap }: HeartbeatResponse,
): void {
  if (p.state === "probe" || (p.state === "snapshot" && lastContiguous >= p.snapshotIndex)) {
    if (lastContiguous < p.matchBeforeRestart && !p.lostData && p.match === 0) {
      p.lostData = true;
      s.notice(
        "warn",
        `${formatId(p.id)} restarted without entries it had acknowledged: its disk was wiped or rolled back`,
        {
          peer: formatId(p.id),
          acknowledged: p.matchBeforeRestart,
          lastContiguous,
        },
      );
    }
    p.becomeReplicate(lastContiguous);
    if (lastContiguous > p.match) sendEmptyAccept(s, p);
    return;
  }
  if (p.state === "snapshot") return;
  const { lossCheck } = p;
  if (lossCheck !== null && heartbeatSeq >= lossCheck.heartbeatSeq) {
    p.lossCheck = null;
    const startSlot = Math.max(lastContiguous, p.match) + 1;
    if (startSlot < lossCheck.next)
      retransmit(
        s,
        p,
        startSlot,
        Math.min(firstAfterGap > lastContiguous ? firstAfterGap : lossCheck.next, lossCheck.next) - 1,
      );
  }
  // The peer's previous heartbeat response reported slots that it has still not acknowledged. An empty accept requests
  // the acknowledgement again.
  if (p.reportedContiguous > p.match) sendEmptyAccept(s, p);
  p.reportedContiguous = lastContiguous;
}

// The acceptor's side.

/** Follows the sender, or sends a nack if its round is stale. Returns false if the round has a different leader. */
export function onHeartbeat(s: PaxosState, from: MemberId, round: number, m: Heartbeat): boolean {
  if (round < s.round) {
    // The nack carries this member's higher round, which makes the stale leader step down. This also lets this member
    // rejoin the cluster if no other member has reached its round.
    s.send(from, { type: "nack", requestedRound: round });
    return true;
  }
  if (!onLeaderMessage(s, from, round)) return false;
  learnDecided(s, m.decided);
  if (m.trusted && s.untrusted && m.toIncarnation === s.incarnation) {
    s.untrusted = false;
    s.saveState();
    s.notice("info", `${formatId(from)} has brought this member up to date: it can vote again`, {});
  }
  if (!m.wantsResponse) return true;
  const leaseDurationMs = s.grantableLeaseMs;
  if (leaseDurationMs > 0) {
    s.grantedLeaseExpiresAt = Math.max(s.grantedLeaseExpiresAt, s.now + leaseDurationMs);
    s.leaseHolder = from;
  }
  const [lastContiguous, firstAfterGap] = [lastContiguousSlot(s, round), firstSlotAfterGap(s, round)];
  const { session, heartbeatSeq, sentAt } = m;
  s.send(from, {
    type: "heartbeatResponse",
    session,
    heartbeatSeq,
    sentAt,
    leaseDurationMs,
    lastContiguous,
    firstAfterGap,
  });
  return true;
}
