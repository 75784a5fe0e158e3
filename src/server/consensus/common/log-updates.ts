/** Appends, commits and compacts log entries, and updates the indexes that depend on them. */

import type { MemberId } from "../../../environment.ts";
import { InvariantViolation } from "../../../errors.ts";
import type { Entry, EntryKind, SnapshotMeta } from "../engine.ts";
import { sameMembership } from "../membership.ts";
import { entryOverheadBytes } from "./entry-log.ts";
import { formatId } from "./format-id.ts";
import type { BaseLeadership, EngineState } from "./state.ts";

/** Appends an entry of the leader's epoch. The next `effects()` sends and writes it. */
export function appendAsLeader(s: EngineState, leadership: BaseLeadership, kind: EntryKind, data: Uint8Array): Entry {
  const entry: Entry = { epoch: s.epoch, index: s.log.lastIndex + 1, kind, data };
  s.log.append(entry);
  leadership.uncommittedBytes += data.length + entryOverheadBytes;
  return entry;
}

/** Commits everything up to `index`. The next `effects()` emits the entries. */
export function advanceCommit(s: EngineState, index: number): void {
  if (index <= s.commit)
    throw new InvariantViolation(`cannot commit index ${index}: the commit index is already ${s.commit}`);
  if (index > s.log.lastIndex)
    throw new InvariantViolation(`cannot commit ${index}: the log ends at ${s.log.lastIndex}`);
  const leadership = s.activeLeadership;
  const previousIndex = s.commit;
  s.commit = index;
  if (leadership === null) return;
  // `sendPaced` looks for peers that lack the new commit index only while this is set.
  leadership.deferredSendAt ??= s.now + (s.options.maxSendDelayMs ?? 0);
  for (let at = previousIndex + 1; at <= index; at++) leadership.uncommittedBytes -= entryBytes(s, at);
}

function entryBytes(s: EngineState, index: number): number {
  const entry = s.log.at(index);
  if (entry === null) throw new InvariantViolation(`entry ${index} is about to be committed but not in memory`);
  return entry.data.length + entryOverheadBytes;
}

/** Replaces the log with a received snapshot. The caller must also call `s.writes.resetToSnapshot`. */
export function installSnapshot(s: EngineState, from: MemberId, snapshot: SnapshotMeta): void {
  s.log.reset(snapshot);
  s.memberships.reset(snapshot.membership, snapshot.index);
  s.commit = snapshot.index;
  s.emitted = snapshot.index;
  s.applied = snapshot.index;
  s.snapshotIndex = snapshot.index;
  s.out.installSnapshot = snapshot;
  s.notice("info", `installing a snapshot at index ${snapshot.index}`, { index: snapshot.index, from: formatId(from) });
}

/** Discards the entries up to `upTo`, which a durable snapshot covers. */
export function onCompact(s: EngineState, snapshot: SnapshotMeta, upTo: number): void {
  const { index } = snapshot;
  if (index > s.emitted)
    throw new InvariantViolation(
      `a snapshot at ${index} covers entries that were never emitted (the emitted index is ${s.emitted})`,
    );
  if (upTo > index)
    throw new InvariantViolation(`cannot discard entries up to ${upTo}: the snapshot ends at index ${index}`);
  if (index <= s.snapshotIndex) return;
  s.snapshotIndex = index;
  // There is nothing to discard if the log was trimmed past this index while the snapshot was being written.
  if (index < s.log.base.index) return;
  const epoch = s.log.epochAt(index);
  if (epoch !== snapshot.epoch)
    throw new InvariantViolation(
      `the snapshot at ${index} has epoch ${snapshot.epoch}, but the log entry has epoch ${epoch}`,
    );
  if (!sameMembership(s.memberships.at(index), snapshot.membership))
    throw new InvariantViolation(`the membership of the snapshot at ${index} does not match the log`);
  s.log.compact(upTo);
  s.memberships.compact(s.log.base.index);
}

/**
 * Drops the applied, durable entries up to `upTo` from memory, and returns whether there were any. A peer that needs
 * them gets a snapshot, which the replica takes on demand.
 */
export function onTrim(s: EngineState, upTo: number): boolean {
  const previousIndex = s.log.base.index;
  s.log.compact(Math.min(upTo, s.applied, s.writes.durableIndex));
  s.memberships.compact(s.log.base.index);
  return s.log.base.index > previousIndex;
}
