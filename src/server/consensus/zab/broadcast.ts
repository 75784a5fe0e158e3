/**
 * Phase 3, broadcast: PROPOSE, ACK and COMMIT, in log order. The follower's side of synchronisation uses the same
 * stream.
 *
 * The leader writes to its own disk while the proposals are in flight, and counts itself towards the quorum only up to
 * its durable index. Messages are built once per event-loop iteration, so proposals that arrive together are sent
 * together.
 *
 * The leader streams entries to a member once that member has acknowledged the epoch (ACKEPOCH), without waiting for it
 * to acknowledge NEWLEADER. A member that joins during writes therefore misses none of them. The leader sends the
 * commit index only after the member has acknowledged NEWLEADER, when its log is known to hold the leader's history.
 */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit } from "../common/log-updates.ts";
import { type Entry, EntryKind, type Position } from "../engine.ts";
import { decodeMembershipEntry } from "../membership.ts";
import { maybeCommit } from "./commit.ts";
import { onUnexpectedLeaderMessage } from "./discovery.ts";
import type { Ack, Envelope, Propose } from "./messages.ts";
import { checkIncarnation } from "./peer-health.ts";
import { recordLeaderContact } from "./role.ts";
import { classifyArrival, type Stream } from "./session.ts";
import type { ZabState } from "./state.ts";
import { maybeBecomeLeader, onAdopted, restartSession } from "./synchronisation.ts";

// The leader's side.

/** Handles ACK: records how far the follower's log matches, or starts a new session if it rejected this one. */
export function onAck(s: ZabState, from: MemberId, envelope: Envelope, m: Ack): boolean {
  const { leadership } = s;
  const p = leadership?.progress.get(from);
  if (leadership === null || p === undefined) return false;
  if (!checkIncarnation(s, leadership, p, envelope, m.session)) return true;
  if (m.session !== p.session || !p.isStreaming) return false;
  if (!m.ok) {
    restartSession(s, leadership, p, m.position);
    return true;
  }
  // A follower cannot acknowledge entries that the leader has not sent to it.
  if (m.position.index >= p.next) return false;
  const advanced = p.recordAck(m.position.index);
  if (p.lostData && p.match >= p.matchBeforeRestart) {
    p.lostData = false;
    s.notice("info", `${formatId(p.id)} has recovered all entries it had acknowledged`, {
      peer: formatId(p.id),
      match: p.match,
    });
  }
  if (m.adopted && !p.synced) onAdopted(s, leadership, p);
  if (leadership.phase !== "broadcast") maybeBecomeLeader(s, leadership);
  else if (advanced || m.adopted) maybeCommit(s, leadership);
  return true;
}

// The follower's side.

/** Handles PROPOSE according to its position in the stream of the current session (session.ts). */
export function onPropose(s: ZabState, from: MemberId, envelope: Envelope, m: Propose): boolean {
  const { epoch, isEstablishedLeader } = envelope;
  if (epoch !== s.epoch || from !== s.joinedLeader || s.leadership !== null || m.toIncarnation !== s.incarnation) {
    return onUnexpectedLeaderMessage(s, from, envelope, m.session);
  }
  recordLeaderContact(s, isEstablishedLeader);
  switch (classifyArrival(s.stream, m.session, m.counter)) {
    case "outdated":
      return false;
    case "duplicate":
      acknowledge(s, from);
      return true;
    case "gap":
      s.stream = { session: m.session, nextCounter: 0, match: 0, broken: true };
      requestNewSession(s, from, s.stream, s.history.last);
      return true;
    case "first":
      return onFirstPropose(s, from, m);
    case "next":
      return onNextPropose(s, from, s.stream as Stream, m);
  }
}

/**
 * Handles the first message of a session. Requests a new session if the log lacks the entry that precedes the message,
 * and otherwise processes it like any other message of the stream.
 */
function onFirstPropose(s: ZabState, from: MemberId, m: Propose): boolean {
  const localEpoch = s.log.epochAt(m.prevIndex);
  // An entry that is not in the log matches if it is committed (and so was compacted), because every leader's
  // history contains all committed entries.
  const matches = localEpoch === null ? m.prevIndex <= s.commit : localEpoch === m.prevEpoch;
  s.stream = { session: m.session, nextCounter: 0, match: m.prevIndex, broken: !matches };
  if (matches) return onNextPropose(s, from, s.stream, m);
  const index = s.log.findConflictByEpoch(m.prevIndex, m.prevEpoch);
  requestNewSession(s, from, s.stream, { index, epoch: s.log.epochAt(index) ?? 0 });
  return true;
}

/**
 * Processes the stream's next message: appends its entries, adopts the history on NEWLEADER, advances the commit index
 * if the epoch is adopted, and queues an acknowledgement. Returns false, and marks the stream broken, if the message
 * does not continue the stream or conflicts with committed entries.
 */
function onNextPropose(s: ZabState, from: MemberId, stream: Stream, m: Propose): boolean {
  if (m.prevIndex !== stream.match || conflictsWithCommitted(s, from, m)) {
    stream.broken = true;
    return false;
  }
  for (const entry of m.entries) appendEntry(s, entry);
  stream.nextCounter++;
  stream.match = m.prevIndex + m.entries.length;
  if (m.newLeader) adoptHistory(s, stream.match);
  const commit = Math.min(m.commit, stream.match);
  if (s.currentEpoch === s.epoch && commit > s.commit) advanceCommit(s, commit);
  acknowledge(s, from);
  return true;
}

/**
 * Returns true, and logs a warning, if the message would overwrite or truncate committed entries. A correct leader
 * never sends such a message.
 */
function conflictsWithCommitted(s: ZabState, from: MemberId, m: Propose): boolean {
  const lastIndex = m.prevIndex + m.entries.length;
  const checkIndex = Math.min(s.commit, lastIndex);
  const leaderEpoch = m.entries[checkIndex - m.prevIndex - 1]?.epoch ?? null;
  const localEpoch = s.log.epochAt(checkIndex);
  const epochsDiffer = leaderEpoch !== null && localEpoch !== null && leaderEpoch !== localEpoch;
  if (!epochsDiffer && !(m.newLeader && lastIndex < s.commit)) return false;
  s.notice(
    "warn",
    `refused a history from ${formatId(from)} that conflicts with the entries committed up to index ${s.commit}`,
    {
      from: formatId(from),
      last: lastIndex,
    },
  );
  return true;
}

/**
 * Appends an entry from the leader, unless the log already has it. A conflicting entry and all later ones are truncated
 * (TRUNC).
 */
function appendEntry(s: ZabState, entry: Entry): void {
  const { index, epoch, kind, data } = entry;
  if (index <= s.commit || s.log.epochAt(index) === epoch) return;
  if (index <= s.log.lastIndex) truncateFrom(s, index);
  s.log.append(entry);
  if (kind === EntryKind.membership) s.memberships.append(index, decodeMembershipEntry(data).membership);
}

/** Handles NEWLEADER: adopts the leader's history, which ends at `lastIndex`, and truncates any later entries. */
function adoptHistory(s: ZabState, lastIndex: number): void {
  if (s.log.lastIndex > lastIndex) truncateFrom(s, lastIndex + 1);
  if (s.currentEpoch === s.epoch) return;
  s.currentEpoch = s.epoch;
  s.saveState();
  s.notice("debug", `adopted epoch ${s.epoch} with its history up to index ${lastIndex}`, { index: lastIndex });
}

/**
 * Truncates the log from `index`, where it diverges from the leader's history. This is the only valid reason to
 * truncate (CCF#5674).
 */
function truncateFrom(s: ZabState, index: number): void {
  assert(index > s.commit, `cannot truncate committed entry ${index}: the commit index is ${s.commit}`);
  s.notice("info", `truncating ${s.log.lastIndex - index + 1} uncommitted entries from index ${index}`, { index });
  s.log.truncateFrom(index);
  s.memberships.truncateFrom(index);
  s.writes.recordTruncation(index);
}

/** Rejects the session and asks the leader for a new one that starts from `position`. */
function requestNewSession(s: ZabState, to: MemberId, { session }: Stream, position: Position): void {
  s.send(to, { type: "ack", session, ok: false, adopted: false, position });
}

/**
 * Handles a ping that reports `sentCount` messages sent in `session`. Repeats the acknowledgement if all of them
 * arrived and the stream is not broken, and otherwise requests a new session. Ignores a ping from an older session.
 */
export function resendAckOrResync(s: ZabState, from: MemberId, session: number, sentCount: number): void {
  const { stream } = s;
  if (stream !== null && stream.session > session) return;
  if (stream !== null && stream.session === session && !stream.broken && stream.nextCounter >= sentCount) {
    acknowledge(s, from);
    return;
  }
  s.stream = { session, nextCounter: 0, match: 0, broken: true };
  requestNewSession(s, from, s.stream, s.history.last);
}

/**
 * Queues an acknowledgement. One per event-loop iteration is enough, because the match index only grows within a
 * session.
 */
function acknowledge(s: ZabState, to: MemberId): void {
  const { stream, ack } = s;
  if (stream === null || stream.broken) return;
  if (ack !== null && ack.session === stream.session) ack.index = stream.match;
  else s.ack = { to, session: stream.session, index: stream.match };
}

/** Sends the queued acknowledgement, which is held until the acknowledged entries are durable. */
export function sendAcknowledgement(s: ZabState): void {
  const { ack } = s;
  if (ack === null) return;
  s.ack = null;
  assert(ack.index <= s.log.lastIndex, `acknowledged index ${ack.index} exceeds last index ${s.log.lastIndex}`);
  const adopted = s.currentEpoch === s.epoch;
  const position = { index: ack.index, epoch: 0 };
  s.send(ack.to, { type: "ack", session: ack.session, ok: true, adopted, position }, s.barrier);
}
