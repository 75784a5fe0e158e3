/**
 * Log replication: handling appends and their responses, and advancing the commit index.
 *
 * The leader writes to its own disk in parallel with sending, and counts its own log only as far as it is durable
 * (thesis §10.2.1). Messages are built once per event-loop iteration, so proposals that arrive together are sent
 * together.
 */

import type { MemberId } from "../../../environment.ts";
import { InvariantViolation } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit } from "../common/log-updates.ts";
import { acceptResponse } from "../common/peer-health.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { decodeMembershipEntry, quorumValue } from "../membership.ts";
import type { AppendMessage, AppendResponse } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { onLeaderMessage } from "./role.ts";
import type { Leadership, RaftState } from "./state.ts";

// The leader's side.

/** Returns false if this member is not replicating to the sender, or the acknowledged index is beyond its log. */
export function onAppendResponse(
  s: RaftState,
  from: MemberId,
  incarnation: number,
  untrusted: boolean,
  m: AppendResponse,
): boolean {
  const { leadership } = s;
  const p = leadership?.progress.get(from);
  if (leadership === null || p === undefined) return false;
  if (!acceptResponse(s, leadership, p, incarnation, m.session, untrusted)) return true;
  if (m.ok) {
    // A peer cannot match more of the log than the leader has.
    if (m.index > s.log.lastIndex) return false;
    onAcknowledged(s, leadership, p, m.index);
  } else if (m.session === p.session) {
    onRejected(s, p, m);
  }
  return true;
}

function onAcknowledged(s: RaftState, leadership: Leadership, p: Progress, index: number): void {
  const advanced = p.recordAck(index);
  if (p.lostData && p.match >= p.matchBeforeRestart) {
    p.lostData = false;
    s.notice("info", `${formatId(p.id)} has recovered all entries it had acknowledged`, {
      peer: formatId(p.id),
      match: p.match,
    });
  }
  if (p.state === "probe" || (p.state === "snapshot" && s.log.epochAt(p.match) !== null)) p.becomeReplicate();
  if (advanced) maybeCommit(s, leadership);
}

function onRejected(s: RaftState, p: Progress, m: AppendResponse): void {
  if (p.state === "snapshot") return;
  // Ignore stale rejections. While replicating, only indexes between `match` and `next` are in flight. While probing,
  // only `next - 1` is.
  if (p.state === "replicate" && (m.index <= p.match || m.index >= p.next)) return;
  if (p.state === "probe" && m.index !== p.next - 1) return;
  if (
    p.state === "probe" &&
    p.match === 0 &&
    p.matchBeforeRestart > 0 &&
    m.index <= p.matchBeforeRestart &&
    !p.lostData
  ) {
    p.lostData = true;
    s.notice(
      "warn",
      `${formatId(p.id)} restarted without entries it had acknowledged: its disk was wiped or rolled back`,
      {
        peer: formatId(p.id),
        acknowledged: p.matchBeforeRestart,
        lastIndex: m.lastIndex,
      },
    );
  }
  // The peer's entry at `hintIndex` has `hintEpoch`, so the logs can match only where the epoch of the leader's entry
  // is no higher than that.
  const possibleMatch = s.log.findConflictByEpoch(Math.min(m.hintIndex, m.index - 1), m.hintEpoch);
  // The probe never starts before entry 1, because all logs match at index 0. A hint before the start of the leader's
  // log means that the peer needs a snapshot, which `sendAppend` detects.
  p.becomeProbe(m.hintIndex < s.log.base.index ? m.hintIndex + 1 : Math.max(possibleMatch, 0) + 1);
  // Each rejection must move `next` back. If this one did not, wait for the next heartbeat response to avoid a busy
  // loop.
  if (p.next > m.index) p.paused = true;
}

/**
 * Commits the highest index that is durable on a quorum, if that entry is from the current epoch (Raft paper §5.4.2 and
 * figure 8).
 */
export function maybeCommit(s: RaftState, leadership: Leadership): void {
  const index = quorumValue(s.memberships.active, (id) => {
    if (id === s.id) return s.writes.durableIndex;
    const p = leadership.progress.get(id);
    return p === undefined || p.untrusted ? 0 : p.match;
  });
  if (index > s.commit && s.log.epochAt(index) === s.epoch) advanceCommit(s, index);
}

// The follower's side.

/** Returns false if the append is dropped: `epoch` has a different leader, or a committed entry would be replaced. */
export function onAppend(s: RaftState, from: MemberId, epoch: number, m: AppendMessage): boolean {
  if (epoch < s.epoch) {
    rejectAppend(s, from, m);
    return true;
  }
  if (!onLeaderMessage(s, from, epoch)) return false;
  if (m.prevIndex < s.commit) return onAppendBelowCommit(s, from, m);
  if (s.log.epochAt(m.prevIndex) !== m.prevEpoch) {
    rejectAppend(s, from, m);
    return true;
  }
  appendEntries(s, from, m, m.entries);
  return true;
}

/**
 * Handles an append that starts before the local commit index: either a duplicate, or the leader does not yet know this
 * member's position. Committed entries are never modified.
 */
function onAppendBelowCommit(s: RaftState, from: MemberId, m: AppendMessage): boolean {
  const committedCount = s.commit - m.prevIndex;
  if (m.entries.length < committedCount) {
    acknowledge(s, from, m.session, s.commit);
    return true;
  }
  const entry = m.entries[committedCount - 1] as Entry;
  if (s.log.epochAt(s.commit) !== entry.epoch) {
    s.notice(
      "warn",
      `refused entries from ${formatId(from)} that conflict with the entries committed up to ${s.commit}`,
      {
        from: formatId(from),
        localEpoch: s.log.epochAt(s.commit),
        leaderEpoch: entry.epoch,
      },
    );
    return false;
  }
  appendEntries(s, from, m, m.entries.slice(committedCount));
  return true;
}

function appendEntries(s: RaftState, from: MemberId, m: AppendMessage, entries: readonly Entry[]): void {
  for (const entry of entries) {
    if (s.log.epochAt(entry.index) === entry.epoch) continue;
    if (entry.index <= s.log.lastIndex) truncateConflict(s, entry.index);
    s.log.append(entry);
    if (entry.kind === EntryKind.membership) {
      s.memberships.append(entry.index, decodeMembershipEntry(entry.data).membership);
    }
  }
  const last = m.prevIndex + m.entries.length;
  const commit = Math.min(m.commit, last);
  if (commit > s.commit) advanceCommit(s, commit);
  acknowledge(s, from, m.session, last);
}

/** Truncates the log where it conflicts with a newer leader's. This is the only valid reason to truncate (CCF#5674). */
function truncateConflict(s: RaftState, index: number): void {
  if (index <= s.commit)
    throw new InvariantViolation(`entry ${index} is committed (up to ${s.commit}) and cannot be replaced`);
  s.notice("info", `truncating ${s.log.lastIndex - index + 1} uncommitted entries from index ${index}`, { index });
  s.log.truncateFrom(index);
  s.memberships.truncateFrom(index);
  s.writes.recordTruncation(index);
}

/**
 * Merges acknowledgements into one per event-loop iteration. A leader's log only grows, so the highest index covers the
 * others.
 */
function acknowledge(s: RaftState, to: MemberId, session: number, index: number): void {
  const { ack } = s;
  if (ack !== null && ack.to === to && ack.epoch === s.epoch && ack.session === session) {
    ack.index = Math.max(ack.index, index);
  } else {
    s.ack = { to, epoch: s.epoch, session, index };
  }
}

/** Sends the pending acknowledgement. It is held until the entries that it covers are durable. */
export function sendAcknowledgement(s: RaftState): void {
  const { ack } = s;
  if (ack === null) return;
  s.ack = null;
  if (ack.epoch !== s.epoch) return;
  if (ack.index > s.log.lastIndex)
    throw new InvariantViolation(`acknowledged index ${ack.index} exceeds the last index ${s.log.lastIndex}`);
  const response = { type: "appendResponse", ok: true, session: ack.session, index: ack.index } as const;
  s.send(ack.to, { ...response, hintIndex: 0, hintEpoch: 0, lastIndex: s.log.lastIndex }, s.barrier);
}

function rejectAppend(s: RaftState, to: MemberId, m: AppendMessage): void {
  const { log } = s;
  const hintIndex = log.findConflictByEpoch(Math.min(m.prevIndex, log.lastIndex), m.prevEpoch);
  const hintEpoch = log.epochAt(hintIndex) ?? 0;
  const response = { type: "appendResponse", ok: false, session: m.session, index: m.prevIndex } as const;
  s.send(to, { ...response, hintIndex, hintEpoch, lastIndex: log.lastIndex });
}
