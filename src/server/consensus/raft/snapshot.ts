/** Bringing a peer forward with a whole state instead of entries, and being brought forward. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit, installSnapshot } from "../common/log-updates.ts";
import type { SnapshotMeta } from "../engine.ts";
import { becomeFollower } from "./role.ts";
import type { RaftState } from "./state.ts";

/** The snapshot reached the peer, or did not. Goes on with a probe at the next heartbeat's answer: no busy retry. */
export function onSnapshotSent(s: RaftState, to: MemberId, index: number, ok: boolean): void {
  const p = s.lead?.progress.get(to);
  if (p === undefined || p.state !== "snapshot") return;
  const reached = Math.min(Math.max(index, p.snapshotIndex), s.log.lastIndex);
  p.becomeProbe(ok ? reached + 1 : p.match + 1);
  p.paused = true;
  if (!ok) s.notice("warn", `a snapshot did not reach ${formatId(to)}: retrying`, { peer: formatId(to), index });
}

/**
 * A snapshot from a leader is on disk. It is a state every leader's log leads through, whatever became of the leader
 * that sent it; but it must be ahead of what is committed here.
 */
export function onSnapshotReceived(s: RaftState, from: MemberId, snapshot: SnapshotMeta): void {
  assert(s.applied <= s.commit, "applied is beyond commit");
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
  if (s.lead !== null) return;
  if (s.log.contains(snapshot)) {
    // All entries are here; only their commitment was not known.
    advanceCommit(s, snapshot.index);
    acknowledgeSnapshot(s, from);
    return;
  }
  if (snapshot.epoch > s.epoch) becomeFollower(s, snapshot.epoch, 0n, `a snapshot of epoch ${snapshot.epoch} arrived`);
  installSnapshot(s, from, snapshot);
  s.writes.restarted(snapshot);
  // An acknowledgement gathered before speaks of a log that is gone.
  s.ack = null;
  acknowledgeSnapshot(s, from);
}

/**
 * Tells the leader how far this member is. The session is not known here: 0 counts only if the leader knows this
 * incarnation already, which it does, having sent the snapshot to it.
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
