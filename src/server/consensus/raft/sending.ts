/** Sends the leader's entries and heartbeats, and requests snapshots for followers that need compacted entries. */

import { entryOverheadBytes } from "../common/entry-log.ts";
import { formatId } from "../common/format-id.ts";
import { confirmedRound } from "../common/reads.ts";
import type { Progress } from "./progress.ts";
import type { Leadership, RaftState } from "./state.ts";

/**
 * Sends new entries to a peer until its in-flight window is full or `burstLimit` is reached. A peer in the `probe`
 * state gets one message at a time. Requests a snapshot instead if the peer needs compacted entries.
 */
export function sendAppends(s: RaftState, p: Progress): void {
  const burstEnd = p.burstLimit(s.options.maxMessageBytes);
  while (p.canSend && p.inflightBytes < burstEnd && p.next <= s.log.lastIndex) {
    if (!sendAppend(s, p)) return;
  }
}

/**
 * Sends one append, which is empty if there are no new entries, the window is full or a large probe is in flight. The
 * response reports the peer's position. Returns false if the peer needs a snapshot instead.
 */
export function sendAppend(s: RaftState, p: Progress): boolean {
  const prevIndex = p.next - 1;
  const prevEpoch = s.log.epochAt(prevIndex);
  if (prevEpoch === null) {
    requestSnapshot(s, p);
    return false;
  }
  const maxBytes = p.state === "replicate" && p.windowFull ? 0 : s.options.maxMessageBytes;
  const entries = maxBytes === 0 || p.sentLargeProbe ? [] : s.log.sliceBytes(p.next, maxBytes);
  s.send(p.id, { type: "append", session: p.session, prevIndex, prevEpoch, commit: s.commit, entries });
  p.sentCommit = s.commit;
  const last = entries.at(-1);
  if (last !== undefined) {
    let bytes = 0;
    for (const entry of entries) bytes += entry.data.length + entryOverheadBytes;
    p.recordSent(last.index, bytes);
  } else if (p.state === "probe") {
    p.paused = true;
  }
  return true;
}

/**
 * Requests that a snapshot be sent to a peer that needs compacted entries. If the peer has not responded recently,
 * pauses replication to it instead.
 */
export function requestSnapshot(s: RaftState, p: Progress): void {
  if (p.incarnation === 0 || p.lastResponseAt < s.now - s.options.electionTimeoutMs) {
    // The peer is unresponsive. Its next heartbeat response triggers another attempt.
    p.paused = true;
    if (p.state === "replicate") {
      p.becomeProbe(p.match + 1);
      p.paused = true;
    }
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

/**
 * Starts a heartbeat round. Once a quorum has responded, the round confirms all reads that arrived before it started.
 */
export function startHeartbeatRound(s: RaftState, leadership: Leadership): void {
  leadership.heartbeatRound++;
  leadership.reads.batch(leadership.heartbeatRound, s.commit);
  for (const p of leadership.progress.values()) sendHeartbeat(s, leadership, p, true);
}

/**
 * Sends a heartbeat with the commit index. If `wantsResponse` is false, the peer responds only if it is in a higher
 * epoch.
 */
export function sendHeartbeat(s: RaftState, leadership: Leadership, p: Progress, wantsResponse: boolean): void {
  const commitEpoch = s.log.epochAt(s.commit) ?? 0;
  s.send(p.id, {
    type: "heartbeat",
    session: p.session,
    toIncarnation: p.incarnation,
    round: leadership.heartbeatRound,
    sentAt: s.now,
    commitIndex: s.commit,
    commitEpoch,
    wantsResponse,
    trusted: p.untrusted && isRecovered(s, leadership, p),
  });
  p.sentCommit = s.commit;
}

/**
 * Returns true if an untrusted peer can be trusted again. The peer may have lost acknowledged entries without knowing
 * which. It has recovered once a quorum that excludes it has confirmed this leadership and committed everything that
 * the leader held when the peer reported being untrusted, and the peer holds those entries. They include every entry
 * that the peer's earlier acknowledgements helped to commit.
 */
function isRecovered(s: RaftState, leadership: Leadership, p: Progress): boolean {
  const { recovery } = p;
  if (recovery === null || p.incarnation === 0) return false;
  return (
    s.commit >= recovery.index && p.match >= recovery.index && confirmedRound(s, leadership) >= recovery.heartbeatRound
  );
}
