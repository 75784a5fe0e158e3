/**
 * Sends a leader's messages: LEADERINFO, proposals and pings. Also requests snapshots for followers that need compacted
 * entries.
 */

import { entryOverheadBytes } from "../common/entry-log.ts";
import { formatId } from "../common/format-id.ts";
import { confirmedRound } from "../common/reads.ts";
import type { Entry } from "../engine.ts";
import { isVoter } from "../membership.ts";
import type { Progress } from "./progress.ts";
import type { Leadership, ZabState } from "./state.ts";

const noEntries: readonly Entry[] = Object.freeze([]);

/**
 * Sends LEADERINFO once this member's own acceptance of the epoch is durable. A prospective leader sends it only to
 * voters.
 */
export function sendLeaderInfo(s: ZabState, leadership: Leadership, p: Progress): void {
  if (leadership.phase !== "broadcast" && !isVoter(s.memberships.active, p.id)) return;
  const requiredWrite = leadership.phase === "discovery" ? leadership.epochWriteNumber : 0;
  s.send(p.id, { type: "leaderInfo", session: p.session, transfer: leadership.isTransfer }, requiredWrite);
}

/**
 * Returns the last index to send to the peer. Learners receive only committed entries (INFORM). Voters and peers that
 * are being removed receive the whole log (PROPOSE).
 */
export function lastIndexToSend(s: ZabState, p: Progress): number {
  return p.learner && p.removal === null ? s.commit : s.log.lastIndex;
}

/**
 * Sends pending proposals until the peer's window is full or the burst limit is reached. Stops and calls
 * `requestSnapshot` if the entries are compacted. A session's first message and NEWLEADER are sent even without
 * entries.
 */
export function sendProposals(s: ZabState, leadership: Leadership, p: Progress): void {
  const burstLimit = p.burstLimit(s.options.maxMessageBytes);
  while (
    p.canSend &&
    p.inflightBytes < burstLimit &&
    (p.counter === 0 || p.newLeaderIndex !== null || p.next <= lastIndexToSend(s, p))
  ) {
    if (!sendPropose(s, leadership, p)) return;
  }
}

/** Sends the session's next message. Returns false if the entries are compacted and the peer needs a snapshot. */
function sendPropose(s: ZabState, leadership: Leadership, p: Progress): boolean {
  const prevIndex = p.next - 1;
  const prevEpoch = s.log.epochAt(prevIndex);
  if (prevEpoch === null) {
    requestSnapshot(s, leadership, p);
    return false;
  }
  const isProbe = p.state === "probe";
  // NEWLEADER separates the history from later proposals, so a message must not span it.
  const entries = isProbe ? noEntries : entriesInRange(s, p.next, p.newLeaderIndex ?? lastIndexToSend(s, p));
  const lastIndex = entries.at(-1)?.index ?? prevIndex;
  const newLeader = !isProbe && p.newLeaderIndex !== null && lastIndex >= p.newLeaderIndex;
  if (newLeader) p.newLeaderIndex = null;
  const commit = p.synced && s.role === "leader" ? s.commit : 0;
  s.send(p.id, {
    type: "propose",
    session: p.session,
    toIncarnation: p.incarnation,
    counter: p.counter,
    prevIndex,
    prevEpoch,
    commit,
    newLeader,
    entries,
  });
  if (commit > 0) p.sentCommit = commit;
  let bytes = 0;
  for (const entry of entries) bytes += entry.data.length + entryOverheadBytes;
  p.sent(lastIndex, bytes);
  return true;
}

function entriesInRange(s: ZabState, firstIndex: number, lastIndex: number): readonly Entry[] {
  if (firstIndex > lastIndex) return noEntries;
  const entries = s.log.sliceBytes(firstIndex, s.options.maxMessageBytes);
  const lastEntry = entries.at(-1);
  return lastEntry !== undefined && lastEntry.index > lastIndex
    ? entries.slice(0, lastIndex - firstIndex + 1)
    : entries;
}

/**
 * Requests a snapshot for a peer that needs compacted entries. If the peer has not responded within an election
 * timeout, resets it to idle and sends LEADERINFO instead.
 */
export function requestSnapshot(s: ZabState, leadership: Leadership, p: Progress): void {
  if (p.lastResponseAt < s.now - s.options.electionTimeoutMs) {
    // The peer is unreachable. Send LEADERINFO instead until it responds.
    p.becomeIdle();
    sendLeaderInfo(s, leadership, p);
    return;
  }
  const { index } = s.log.base;
  p.becomeSnapshot(index);
  s.out.sendSnapshot.push({ to: p.id, index });
  s.notice("info", `${formatId(p.id)} needs entries before ${s.log.firstIndex}: sending a snapshot`, {
    peer: formatId(p.id),
    match: p.match,
    index,
  });
}

/** Starts a heartbeat round. A quorum of responses confirms all reads that arrived before the round started. */
export function startHeartbeatRound(s: ZabState, leadership: Leadership): void {
  leadership.heartbeatRound++;
  leadership.reads.batch(leadership.heartbeatRound, s.commit);
  for (const p of leadership.progress.values())
    if (p.incarnation !== 0) sendPing(s, leadership, p, { wantsResponse: true, expectedCount: 0 });
}

/**
 * Sends the periodic heartbeat round. If a peer's acknowledgements are overdue, the ping asks it to check for lost
 * messages. Also resends LEADERINFO to peers that have not acknowledged the epoch.
 */
export function sendHeartbeats(s: ZabState, leadership: Leadership): void {
  leadership.nextHeartbeatAt = s.now + s.options.heartbeatIntervalMs;
  leadership.heartbeatRound++;
  leadership.reads.batch(leadership.heartbeatRound, s.commit);
  for (const p of leadership.progress.values()) {
    if (p.state === "idle" && p.reportedLast === null) sendLeaderInfo(s, leadership, p);
    if (p.incarnation !== 0) sendPing(s, leadership, p, { wantsResponse: true, expectedCount: p.checkOverdue() });
  }
}

/**
 * Sends a ping. It includes the commit index if this member is the established leader and the peer has adopted the
 * epoch. `wantsResponse` requests a pong.
 */
export function sendPing(
  s: ZabState,
  leadership: Leadership,
  p: Progress,
  { wantsResponse, expectedCount }: { readonly wantsResponse: boolean; readonly expectedCount: number },
): void {
  const commitIndex = p.synced && s.role === "leader" ? s.commit : 0;
  s.send(p.id, {
    type: "ping",
    session: p.session,
    toIncarnation: p.incarnation,
    round: leadership.heartbeatRound,
    sentAt: s.now,
    commitIndex,
    commitEpoch: s.log.epochAt(commitIndex) ?? 0,
    expectedCount,
    wantsResponse,
    trusted: p.untrusted && isRecovered(s, leadership, p),
  });
  if (commitIndex > 0) p.sentCommit = commitIndex;
}

/**
 * Returns true if an untrusted peer can be trusted again. The peer may have lost acknowledged entries without knowing
 * which. It has recovered once a quorum that excludes it has confirmed this leadership and committed every entry that
 * the leader had when it learned that the peer is untrusted, and the peer has those entries. They include every entry
 * that the peer's earlier acknowledgements helped to commit.
 */
function isRecovered(s: ZabState, leadership: Leadership, p: Progress): boolean {
  const { recovery } = p;
  if (recovery === null || !p.synced || s.role !== "leader") return false;
  return (
    s.commit >= recovery.index && p.match >= recovery.index && confirmedRound(s, leadership) >= recovery.heartbeatRound
  );
}
