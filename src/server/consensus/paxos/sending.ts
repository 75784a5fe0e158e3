/** Sends the leader's values and heartbeats, and requests snapshots for peers that need compacted slots. */

import { entryOverheadBytes } from "../common/entry-log.ts";
import { formatId } from "../common/format-id.ts";
import { confirmedRound } from "../common/reads.ts";
import type { Progress } from "./progress.ts";
import type { Leadership, PaxosState } from "./state.ts";

/**
 * Sends new values to a peer in the `replicate` state, until its in-flight window is full or the burst limit is
 * reached. Requests a snapshot instead if the peer needs compacted slots.
 */
export function sendValues(s: PaxosState, p: Progress): void {
  const lastSlot = lastSlotFor(s, p);
  const burstEnd = p.burstLimit(s.options.maxMessageBytes);
  while (p.state === "replicate" && p.inflightBytes < burstEnd && p.next <= lastSlot && !p.windowFull) {
    if (p.next <= s.log.base.index) return requestSnapshot(s, p);
    const batch = sendAccept(s, p, p.next, lastSlot);
    p.sent(Math.min(p.next + batch.count - 1, lastSlot), batch.bytes);
  }
}

/**
 * Retransmits slots `startSlot` to `endSlot`, in at most `maxInflightMessages` messages. Requests a snapshot instead if
 * slot `startSlot` has been compacted.
 */
export function retransmit(s: PaxosState, p: Progress, startSlot: number, endSlot: number): void {
  const lastSlot = Math.min(endSlot, lastSlotFor(s, p));
  for (let remaining = s.options.maxInflightMessages; remaining > 0 && startSlot <= lastSlot; remaining--) {
    if (startSlot <= s.log.base.index) return requestSnapshot(s, p);
    startSlot += sendAccept(s, p, startSlot, lastSlot).count;
  }
}

/** Sends an accept without values, so that the peer acknowledges which slots it holds durably. */
export function sendEmptyAccept(s: PaxosState, p: Progress): void {
  const decided = decidedIndexFor(s, p);
  s.send(p.id, { type: "accept", session: p.session, firstSlot: p.match + 1, decided, entries: [] });
  p.sentCommit = decided;
}

function sendAccept(s: PaxosState, p: Progress, firstSlot: number, lastSlot: number): { count: number; bytes: number } {
  const available = s.log.sliceBytes(firstSlot, s.options.maxMessageBytes);
  const entries =
    firstSlot + available.length - 1 > lastSlot ? available.slice(0, lastSlot - firstSlot + 1) : available;
  const decided = decidedIndexFor(s, p);
  s.send(p.id, { type: "accept", session: p.session, firstSlot, decided, entries });
  p.sentCommit = decided;
  let bytes = 0;
  for (const entry of entries) bytes += entry.data.length + entryOverheadBytes;
  return { count: entries.length, bytes };
}

/**
 * Returns the last slot to send to a peer. A removed peer gets only the slots up to its removal and the slot after it.
 * Once that extra slot is decided, the peer knows that it can shut down.
 */
function lastSlotFor(s: PaxosState, p: Progress): number {
  return p.removal === null ? s.log.lastIndex : Math.min(s.log.lastIndex, p.removal.index + 1);
}

/**
 * Returns the decided index to send to a peer. A removed peer may be shut down as soon as it learns that its removal is
 * decided, so the leader withholds that decision until a later slot is decided. By then, a quorum of the remaining
 * members has durably recorded the change.
 */
export function decidedIndexFor(s: PaxosState, { removal }: Progress): number {
  if (removal === null) return s.decided;
  return s.decided > removal.index ? removal.index + 1 : Math.min(s.decided, removal.index - 1);
}

/**
 * Requests that a snapshot be sent to a peer that needs compacted slots. A peer that has not responded recently goes
 * back to the `probe` state instead.
 */
function requestSnapshot(s: PaxosState, p: Progress): void {
  if (p.incarnation === 0 || p.lastResponseAt < s.now - s.options.electionTimeoutMs) {
    // The peer is unresponsive. Its next heartbeat response triggers another attempt.
    p.becomeProbe();
    return;
  }
  const { index } = s.log.base;
  p.becomeSnapshot(index);
  s.out.sendSnapshot.push({ to: p.id, index });
  s.notice("info", `${formatId(p.id)} needs slots before ${s.log.firstIndex}: sending a snapshot`, {
    peer: formatId(p.id),
    match: p.match,
    index,
  });
}

/**
 * Sends the next numbered heartbeat to all peers. Responses from a quorum confirm the reads that were waiting for it.
 * `periodic` is true for the regular heartbeat, whose responses are also used to detect lost messages.
 */
export function startHeartbeatRound(s: PaxosState, leadership: Leadership, periodic: boolean): void {
  leadership.heartbeatRound++;
  leadership.reads.batch(leadership.heartbeatRound, s.decided);
  for (const p of leadership.progress.values()) {
    if (periodic && p.lossCheck === null && p.state === "replicate" && p.next > p.match + 1) {
      p.lossCheck = { heartbeatSeq: leadership.heartbeatRound, next: p.next };
    }
    sendHeartbeat(s, leadership, p, true);
  }
}

/** Sends a heartbeat with the decided index. The peer responds only if `wantsResponse` is true. */
export function sendHeartbeat(s: PaxosState, leadership: Leadership, p: Progress, wantsResponse: boolean): void {
  const decided = decidedIndexFor(s, p);
  s.send(p.id, {
    type: "heartbeat",
    session: p.session,
    toIncarnation: p.incarnation,
    heartbeatSeq: leadership.heartbeatRound,
    sentAt: s.now,
    decided,
    wantsResponse,
    trusted: p.untrusted && isRecovered(s, leadership, p),
  });
  p.sentCommit = decided;
}

/**
 * Returns true if an untrusted peer can be trusted again. The peer may have lost accepted values without knowing which.
 * It has recovered once a quorum that excludes it has confirmed this leadership and decided everything that the leader
 * had proposed when the peer returned, and the peer holds those slots. They include every value that its lost
 * acceptances helped to choose.
 */
function isRecovered(s: PaxosState, leadership: Leadership, p: Progress): boolean {
  const { recovery } = p;
  if (recovery === null || p.incarnation === 0) return false;
  return (
    s.decided >= recovery.index && p.match >= recovery.index && confirmedRound(s, leadership) >= recovery.heartbeatRound
  );
}
