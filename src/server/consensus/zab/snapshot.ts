/** Bringing a peer forward with a whole state instead of entries, and being brought forward (SNAP). */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { advanceCommit, installSnapshot } from "../common/log-updates.ts";
import type { SnapshotMeta } from "../engine.ts";
import { acceptEpoch, stepDown } from "./role.ts";
import { sendLeaderInfo } from "./sending.ts";
import type { ZabState } from "./state.ts";

/** The snapshot reached the peer, or did not. A new session finds out what the peer has now. */
export function onSnapshotSent(s: ZabState, to: MemberId, index: number, ok: boolean): void {
  const { lead } = s;
  const p = lead?.progress.get(to);
  if (lead === null || p === undefined || p.state !== "snapshot") return;
  p.becomeIdle();
  // After a failure the next heartbeat is soon enough: no busy retry.
  if (ok) sendLeaderInfo(s, lead, p);
  else s.notice("warn", `a snapshot did not reach ${formatId(to)}: retrying`, { peer: formatId(to), index });
}

/**
 * A snapshot from a leader is on disk. It is a state every leader's history leads through, whatever became of the leader
 * that sent it; but it must be ahead of what is committed here. It says nothing of which epoch was adopted: the current
 * epoch stays, and claims less than is there until NEWLEADER.
 */
export function onSnapshotReceived(s: ZabState, from: MemberId, snapshot: SnapshotMeta): void {
  assert(s.applied <= s.commit, "applied is beyond commit");
  if (snapshot.index <= s.commit) {
    const localEpoch = s.log.epochAt(snapshot.index);
    if (localEpoch === null || localEpoch === snapshot.epoch) return;
    const conflict = `epoch ${localEpoch} is committed there`;
    s.notice("warn", `refused a snapshot of epoch ${snapshot.epoch} at ${snapshot.index}: ${conflict}`);
    return;
  }
  if (s.lead !== null) return;
  if (s.log.contains(snapshot)) {
    // All entries are here; only their commitment was not known.
    advanceCommit(s, snapshot.index);
    return;
  }
  if (snapshot.epoch > s.epoch) {
    stepDown(s, `a snapshot of epoch ${snapshot.epoch} arrived`);
    acceptEpoch(s, snapshot.epoch, 0n);
    s.joinedLeader = 0n;
  }
  installSnapshot(s, from, snapshot);
  s.writes.restarted(snapshot);
  // What was gathered before speaks of a log that is gone.
  s.ack = null;
  if (s.stream !== null) s.stream.broken = true;
}
