/** Handles catch-up by snapshot, on both the sending and the receiving side. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit, installSnapshot } from "../common/log-updates.ts";
import type { SnapshotMeta } from "../engine.ts";
import { becomeFollower } from "./role.ts";
import type { RaftState } from "./state.ts";

/**
 * Handles the result of a snapshot transfer. Probing resumes with the next heartbeat response, which avoids a busy
 * retry loop.
 */
export function onSnapshotSent(s: RaftState, to: MemberId, index: number, ok: boolean): void {
  const p = s.leadership?.progress.get(to);
  if (p === undefined || p.state !== "snapshot") return;
  const sentIndex = Math.min(Math.max(index, p.snapshotIndex), s.log.lastIndex);
  p.becomeProbe(ok ? sentIndex + 1 : p.match + 1);
  p.paused = true;
  if (!ok) s.notice("warn", `a snapshot did not reach ${formatId(to)}: retrying`, { peer: formatId(to), index });
}

/**
 * Handles a received snapshot that is on disk. It contains only committed state, so it is valid even if its sender is
 * no longer the leader. It is installed only if it is ahead of the local commit index, this member is not the leader,
 * and the log does not already contain the snapshot's last entry.
 */
export function onSnapshotReceived(s: RaftState, from: MemberId, snapshot: SnapshotMeta): void {
  assert(s.applied <= s.commit, "the applied index exceeds the commit index");
  if (snapshot.index <= s.commit) {
    const localEpoch = s.log.epochAt(snapshot.index);
    if (localEpoch !== null && localEpoch !== snapshot.epoch) {
      s.notice(
        "warn",
        `refused a snapshot of epoch ${snapshot.epoch} at ${snapshot.index}: epoch ${localEpoch} is committed there`,
      );
      return;
    }
    acknowledgeSnapshot(s, from);
    return;
  }
  if (s.leadership !== null) return;
  if (s.log.contains(snapshot)) {
    // The log already contains the snapshot's entries, so only the commit index needs to advance.
    advanceCommit(s, snapshot.index);
    acknowledgeSnapshot(s, from);
    return;
  }
  if (snapshot.epoch > s.epoch) becomeFollower(s, snapshot.epoch, 0n, `a snapshot of epoch ${snapshot.epoch} arrived`);
  installSnapshot(s, from, snapshot);
  s.writes.resetToSnapshot(snapshot);
  // A pending acknowledgement refers to the log that was just discarded.
  s.ack = null;
  acknowledgeSnapshot(s, from);
}

/**
 * Reports this member's position to the leader. The session is unknown here, so the message carries 0. The leader
 * accepts that only from an incarnation that it already knows, and it requests snapshots only for such peers.
 */
function acknowledgeSnapshot(s: RaftState, from: MemberId): void {
  const to = s.leader === 0n ? from : s.leader;
  if (to === s.id || to === 0n) return;
  const response = {
    type: "appendResponse",
    ok: true,
    session: 0,
    index: s.commit,
    hintIndex: 0,
    hintEpoch: 0,
  } as const;
  s.send(to, { ...response, lastIndex: s.log.lastIndex }, s.barrier);
}
