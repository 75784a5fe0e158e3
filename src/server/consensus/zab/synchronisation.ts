/**
 * Phase 2, synchronisation: followers adopt the leader's history. The leader is established once a quorum has done so.
 *
 * A session starts at the last entry that both histories share and sends the leader's later entries (DIFF). Conflicting
 * entries on the follower are truncated (TRUNC). If the leader has compacted the entries, it sends a snapshot first
 * (SNAP). The message that completes the history carries NEWLEADER. The follower then persists the history, persists
 * the current epoch and acknowledges, in that order. The acknowledgement waits for the write that stores the epoch.
 *
 * Finding the common point. The follower reports one of its entries. If the leader has that entry, it is the common
 * point. Otherwise the leader takes its own last entry whose index and epoch are at most those reported. If the epochs
 * are equal, the follower must have that entry, because all entries of an epoch come from one leader. If the leader's
 * entry is from an earlier epoch, the follower's log may differ there. The first message is then an empty probe, and
 * each rejection moves back by at least one epoch.
 *
 * TRUNC across epochs. ZooKeeper cannot truncate a follower across the start of an epoch, because it compares zxids
 * numerically and the truncation point (e, 0) is not a transaction. Here the base is a contiguous index plus the epoch
 * of its entry, and the follower truncates on its own: only at an entry that conflicts with the leader's, or beyond
 * NEWLEADER. The remaining log is therefore always a prefix of some leader's history, and never shorter than the common
 * prefix. Truncated entries were never committed, or else a member of the quorum that accepted the epoch would have
 * them, and so would the leader. A crash during synchronisation leaves such a prefix with the old current epoch, which
 * does not overstate the history.
 */

import type { MemberId } from "../../../environment.ts";
import { type EntryLog, entryOverheadBytes } from "../common/entry-log.ts";
import { formatId } from "../common/format-id.ts";
import { appendAsLeader } from "../common/log-updates.ts";
import { EntryKind, type Position } from "../engine.ts";
import { hasQuorum } from "../membership.ts";
import { maybeCommit } from "./commit.ts";
import type { Progress } from "./progress.ts";
import { setLeader } from "./role.ts";
import { lastIndexToSend, requestSnapshot, sendHeartbeats, sendPing } from "./sending.ts";
import type { Leadership, ZabState } from "./state.ts";

/** The entry after which a peer's synchronisation starts. */
export interface CommonPoint {
  readonly index: number;
  /** True if the peer is known to have the entry. Otherwise the leader must probe. */
  readonly confirmed: boolean;
}

/**
 * Returns the last entry that the leader's log shares, or may share, with a log that contains `hint`. Returns null if
 * the entries that the peer needs are compacted.
 */
export function findCommonPoint(log: EntryLog, hint: Position): CommonPoint | null {
  if (hint.index < log.base.index) return null;
  if (log.contains(hint)) return { index: hint.index, confirmed: true };
  const index = log.findConflictByEpoch(hint.index, hint.epoch);
  const epoch = log.epochAt(index) as number;
  // The peer's entry is from an earlier epoch than every entry that the leader retains. The peer then needs a snapshot,
  // unless the leader's log starts at index 0, where all logs match.
  if (epoch > hint.epoch) return index === 0 ? { index, confirmed: true } : null;
  return { index, confirmed: epoch === hint.epoch || index === 0 };
}

/**
 * Called when a quorum has accepted the epoch. Adopts the epoch and starts a session with each peer that has
 * acknowledged it.
 */
export function startSynchronisation(s: ZabState, leadership: Leadership): void {
  leadership.phase = "synchronisation";
  leadership.historyIndex = s.log.lastIndex;
  s.currentEpoch = s.epoch;
  s.saveState();
  leadership.epochWriteNumber = s.barrier;
  s.notice("info", `epoch ${s.epoch} was accepted: synchronising followers up to entry ${leadership.historyIndex}`, {
    index: leadership.historyIndex,
  });
  for (const p of leadership.progress.values())
    if (p.reportedLast !== null) startSession(s, leadership, p, p.reportedLast);
}

/**
 * Starts a stream for a peer whose log contains `hint`, or calls `requestSnapshot` if the entries that it needs are
 * compacted. The stream's messages are sent at the end of the event-loop iteration.
 */
export function startSession(s: ZabState, leadership: Leadership, p: Progress, hint: Position): void {
  const commonPoint = findCommonPoint(s.log, hint);
  if (commonPoint === null) return requestSnapshot(s, leadership, p);
  p.startStream(commonPoint.index, commonPoint.confirmed);
  p.newLeaderIndex = p.synced ? null : Math.max(lastIndexToSend(s, p), p.next - 1);
}

/** Starts a new session after the peer reported a gap or a missing base entry. */
export function restartSession(s: ZabState, leadership: Leadership, p: Progress, hint: Position): void {
  if (!p.isStreaming) return;
  p.renewSession();
  startSession(s, leadership, p, hint);
}

/** Records that a peer has adopted the epoch. An established leader replies with its latest commit index (UPTODATE). */
export function onAdopted(s: ZabState, leadership: Leadership, p: Progress): void {
  p.synced = true;
  if (leadership.phase === "broadcast") sendPing(s, leadership, p, { wantsResponse: false, expectedCount: 0 });
}

/**
 * Becomes the established leader if a quorum has durably adopted the history. This member's own adoption counts once it
 * is durable. The new leader commits the history, appends a no-op entry and sends heartbeats.
 */
export function maybeBecomeLeader(s: ZabState, leadership: Leadership): void {
  if (leadership.phase !== "synchronisation") return;
  const adopted = (id: MemberId): boolean => {
    if (id === s.id) return s.writes.durable >= leadership.epochWriteNumber;
    const p = leadership.progress.get(id);
    return p !== undefined && p.synced && !p.untrusted && p.match >= leadership.historyIndex;
  };
  if (!hasQuorum(s.memberships.active, adopted)) return;
  leadership.phase = "broadcast";
  s.role = "leader";
  setLeader(s, s.id);
  const uncommittedCount = s.log.lastIndex - s.commit;
  leadership.uncommittedBytes = s.log.bytesFrom(s.commit + 1) + uncommittedCount * entryOverheadBytes;
  s.notice("info", `won the election: a quorum has adopted epoch ${s.epoch}`, {
    voters: s.memberships.active.voters.map(formatId),
  });
  // Adoption by a quorum is enough to commit the history.
  maybeCommit(s, leadership);
  appendAsLeader(s, leadership, EntryKind.noop, new Uint8Array(0));
  sendHeartbeats(s, leadership);
}
