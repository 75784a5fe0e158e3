/**
 * Handles completed snapshot transfers (SNAP), on the sender and on the receiver. A follower is sent a snapshot if it
 * cannot catch up from the log.
 */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit, installSnapshot } from "../common/log-updates.ts";
import type { SnapshotMeta } from "../engine.ts";
import { acceptEpoch, stepDown } from "./role.ts";
import { sendLeaderInfo } from "./sending.ts";
import type { ZabState } from "./state.ts";

/** Handles the end of a snapshot transfer, successful or not. A new session then determines what the peer has. */
export function onSnapshotSent(s: ZabState, to: MemberId, index: number, ok: boolean): void {
  const { leadership } = s;
  const p = leadership?.progress.get(to);
  if (leadership === null || p === undefined || p.state !== "snapshot") return;
  p.becomeIdle();
  // After a failure, wait for the next heartbeat to avoid a busy retry loop.
  if (ok) sendLeaderInfo(s, leadership, p);
  else s.notice("warn", `a snapshot did not reach ${formatId(to)}: retrying`, { peer: formatId(to), index });
}

/**
 * Handles a snapshot that has been received and stored. A snapshot is a prefix of every later leader's history, so it
 * is valid even if its sender has been deposed. It is installed only if it is ahead of the commit index, the log lacks
 * its last entry, and this member is not a leader or prospective leader. It does not imply that an epoch was adopted,
 * so `currentEpoch` stays unchanged, and understates the history, until NEWLEADER.
 */
export function onSnapshotReceived(s: ZabState, from: MemberId, snapshot: SnapshotMeta): void {
  assert(s.applied <= s.commit, `applied index ${s.applied} exceeds commit index ${s.commit}`);
  if (snapshot.index <= s.commit) {
    const localEpoch = s.log.epochAt(snapshot.index);
    if (localEpoch === null || localEpoch === snapshot.epoch) return;
    const conflict = `the committed entry at that index has epoch ${localEpoch}`;
    s.notice("warn", `refused a snapshot of epoch ${snapshot.epoch} at index ${snapshot.index}: ${conflict}`);
    return;
  }
  if (s.leadership !== null) return;
  if (s.log.contains(snapshot)) {
    // The log already has all the entries, so only the commit index needs to advance.
    advanceCommit(s, snapshot.index);
    return;
  }
  if (snapshot.epoch > s.epoch) {
    stepDown(s, `received a snapshot of epoch ${snapshot.epoch}`);
    acceptEpoch(s, snapshot.epoch, 0n);
    s.joinedLeader = 0n;
  }
  installSnapshot(s, from, snapshot);
  s.writes.resetToSnapshot(snapshot);
  // The queued acknowledgement and the stream refer to the log that was just replaced.
  s.ack = null;
  if (s.stream !== null) s.stream.broken = true;
}
