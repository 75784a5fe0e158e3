/** Bringing a peer forward with a whole state instead of values, and being brought forward. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { installSnapshot } from "../common/log-updates.ts";
import type { SnapshotMeta } from "../engine.ts";
import { lastHeldSlot, openSlots, replaceOpen } from "./acceptor.ts";
import { dropDecreasingEpochs } from "./monotonic-epochs.ts";
import { becomeFollower } from "./role.ts";
import type { PaxosState } from "./state.ts";

/** The snapshot reached the peer, or did not. Goes on with the next heartbeat's answer: no busy retry. */
export function onSnapshotSent(s: PaxosState, to: MemberId, index: number, ok: boolean): void {
  const p = s.lead?.progress.get(to);
  if (p === undefined || p.state !== "snapshot") return;
  p.becomeProbe();
  if (!ok) s.notice("warn", `a snapshot did not reach ${formatId(to)}: retrying`, { peer: formatId(to), index });
}

/**
 * A snapshot from a leader is on disk. It is decided state, whatever became of the leader that sent it; but it must be
 * ahead of what is decided here. What was accepted behind it stays accepted.
 */
export function onSnapshotReceived(s: PaxosState, from: MemberId, snapshot: SnapshotMeta): void {
  assert(s.applied <= s.decided, "applied is beyond decided");
  const { index, epoch } = snapshot;
  if (index <= s.decided) {
    const localEpoch = s.log.epochAt(index);
    if (localEpoch !== null && localEpoch !== epoch) {
      s.notice("warn", `refused a snapshot of epoch ${epoch} at ${index}: epoch ${localEpoch} is decided there`);
      return;
    }
    return acknowledgeSnapshot(s, from);
  }
  if (s.lead !== null) return;
  // Whoever knows a change of membership is in no round below the one that proposed it. And a phase 1 that began
  // without this knowledge must begin again.
  if (epoch > s.round) becomeFollower(s, epoch, 0n, `a snapshot of epoch ${epoch} arrived`);
  else if (s.role !== "follower") becomeFollower(s, s.round, 0n, "a snapshot arrived");
  const suffix = dropDecreasingEpochs(openSlots(s, index + 1), epoch);
  assert(suffix !== null, "the epochs of accepted values decrease within one round");
  installSnapshot(s, from, snapshot);
  s.ballots.reset();
  s.writes.restarted(snapshot, true);
  s.saveState();
  replaceOpen(s, suffix);
  acknowledgeSnapshot(s, from);
}

/**
 * Tells the leader how far this member is. The session is not known here: 0 counts only if the leader knows this
 * incarnation already, which it does, having sent the snapshot to it.
 */
function acknowledgeSnapshot(s: PaxosState, from: MemberId): void {
  const to = s.leader === 0n ? from : s.leader;
  if (to === s.id || to === 0n) return;
  s.send(to, { type: "accepted", session: 0, held: lastHeldSlot(s, s.round) }, s.barrier);
}
