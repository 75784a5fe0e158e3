/**
 * Runs phase 2: replicates the leader's values and counts acceptances.
 *
 * The leader writes to its own disk in parallel with sending, and counts its own acceptance only as far as it is
 * durable. Messages are built once per event-loop iteration, so proposals that arrive together are sent together.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import { acceptResponse } from "../common/peer-health.ts";
import { accept, lastContiguousSlot, learnDecided } from "./acceptor.ts";
import { decide } from "./decided.ts";
import { hasPendingChange } from "./leadership.ts";
import type { Accept, AcceptedMessage } from "./messages.ts";
import { phase2QuorumReached } from "./quorums.ts";
import { onLeaderMessage } from "./role.ts";
import type { Leadership, PaxosState } from "./state.ts";

// The leader's side.

/** Records a peer's durable acceptances. Returns false if this member is not replicating to it or they are invalid. */
export function onAccepted(
  s: PaxosState,
  from: MemberId,
  incarnation: number,
  untrusted: boolean,
  { session, lastContiguous }: AcceptedMessage,
): boolean {
  const { leadership } = s;
  const p = leadership?.progress.get(from);
  // A peer cannot hold more of this leader's values than the leader has.
  if (leadership === null || p === undefined || lastContiguous > s.log.lastIndex) return false;
  if (!acceptResponse(s, leadership, p, incarnation, session, untrusted)) return true;
  const advanced = p.recordAck(lastContiguous);
  if (p.lostData && p.match >= p.matchBeforeRestart) {
    p.lostData = false;
    s.notice("info", `${formatId(p.id)} has recovered all entries it had acknowledged`, {
      peer: formatId(p.id),
      match: p.match,
    });
  }
  if (p.state === "probe" || (p.state === "snapshot" && lastContiguous >= p.snapshotIndex))
    p.becomeReplicate(lastContiguous);
  if (advanced) maybeDecide(s, leadership);
  return true;
}

/**
 * Decides the slots that a quorum has durably accepted in this round. Stops at a pending membership change, because
 * later slots have different acceptors. Unlike in Raft, values from earlier rounds need not be followed by a value of
 * this round, because they were proposed again in this round.
 */
export function maybeDecide(s: PaxosState, leadership: Leadership): void {
  const quorumIndex = phase2QuorumReached(s.membership, s.phase2, (id) => {
    if (id === s.id) return s.writes.durable >= leadership.acceptWrite ? s.writes.durableIndex : 0;
    const p = leadership.progress.get(id);
    return p === undefined || p.untrusted ? 0 : p.match;
  });
  const index = hasPendingChange(s) ? Math.min(quorumIndex, s.memberships.activeIndex) : quorumIndex;
  if (index > s.decided) decide(s, index);
}

// The acceptor's side.

/** Accepts the values and schedules an acknowledgement, or nacks a stale round. Returns false if `m` is dropped. */
export function onAccept(s: PaxosState, from: MemberId, round: number, m: Accept): boolean {
  if (round < s.round) {
    s.send(from, { type: "nack", requestedRound: round });
    return true;
  }
  if (!onLeaderMessage(s, from, round) || !accept(s, from, round, m.entries)) return false;
  learnDecided(s, m.decided);
  s.ack = { to: from, round, session: m.session };
  return true;
}

/**
 * Sends the pending acknowledgement, if any, so that at most one is sent per event-loop iteration. The message is held
 * until the state that it reports is durable.
 */
export function sendAcknowledgement(s: PaxosState): void {
  const { ack } = s;
  if (ack === null) return;
  s.ack = null;
  if (ack.round !== s.round) return;
  const lastContiguous = lastContiguousSlot(s, ack.round);
  s.send(ack.to, { type: "accepted", session: ack.session, lastContiguous }, s.barrier);
}
