/**
 * Heartbeats: how a leader is known to be alive, and how it knows that it still leads.
 *
 * A round of heartbeats is numbered, and its answers bring the number and the leader's own time of sending back. They
 * confirm read indexes, extend leases, re-open a window whose messages got lost, and show which peers are there.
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

export function onHeartbeatResponse(
  s: RaftState,
  from: MemberId,
  incarnation: number,
  untrusted: boolean,
  m: HeartbeatResponse,
): boolean {
  const { lead } = s;
  const p = lead?.progress.get(from);
  if (lead === null || p === undefined || m.round > lead.heartbeatRound || m.sentAt > s.now) return false;
  if (!acceptResponse(s, lead, p, incarnation, m.session, untrusted)) return true;
  p.heartbeatRound = Math.max(p.heartbeatRound, m.round);
  // The drift allowed for is that of this member's own election timeout: of a longer promise no more counts.
  const promiseMs = Math.min(m.promiseMs, s.options.electionTimeoutMs);
  if (promiseMs > 0) p.promisedUntil = Math.max(p.promisedUntil, m.sentAt + promiseMs);
  p.paused = false;
  // Whatever was on its way may be lost. An empty message finds out, even when the window is full.
  if (p.state === "probe") sendAppend(s, p);
  else if (p.state === "replicate") checkForLoss(s, p);
  confirmReads(s, lead);
  return true;
}

/** Reads start rounds far more often than messages are lost, so the check is rate-limited. */
function checkForLoss(s: RaftState, p: Progress): void {
  const isAwaitingAck = p.windowFull || (p.match < s.log.lastIndex && p.next > s.log.lastIndex);
  if (!isAwaitingAck || s.now < p.nextLossCheck) return;
  p.nextLossCheck = s.now + s.options.heartbeatIntervalMs / 2;
  sendAppend(s, p);
}

// The follower's side.

export function onHeartbeat(s: RaftState, from: MemberId, epoch: number, m: Heartbeat): boolean {
  if (epoch < s.epoch) {
    // The epoch in the answer tells the sender that its time is over, or frees this member if it is ahead alone.
    s.send(from, { type: "heartbeatResponse", session: m.session, round: 0, sentAt: 0, promiseMs: 0 });
    return true;
  }
  if (!onLeaderMessage(s, from, epoch)) return false;
  // The epoch makes sure that this log holds the leader's entry there: a peer that lost data may hold another.
  if (m.commitIndex > s.commit && s.log.epochAt(m.commitIndex) === m.commitEpoch) advanceCommit(s, m.commitIndex);
  if (m.trusted && s.untrusted && m.toIncarnation === s.incarnation) {
    s.untrusted = false;
    // Whatever vote of this epoch was lost: it can only have gone to the leader that there is.
    if (s.vote === 0n) s.vote = from;
    s.saveState();
    s.notice("info", `${formatId(from)} has brought this member up to date: it can vote again`, {});
  }
  if (!m.wantsResponse) return true;
  const promiseMs = s.givenPromiseMs;
  if (promiseMs > 0) {
    s.promiseUntil = Math.max(s.promiseUntil, s.now + promiseMs);
    s.promisee = from;
  }
  s.send(from, { type: "heartbeatResponse", session: m.session, round: m.round, sentAt: m.sentAt, promiseMs });
  return true;
}
