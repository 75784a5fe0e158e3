/** Handles catch-up by snapshot, on both the sending and the receiving side. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { installSnapshot } from "../common/log-updates.ts";
import type { SnapshotMeta } from "../engine.ts";
import { lastContiguousSlot, replaceUndecidedSlots, undecidedSlots } from "./acceptor.ts";
import { dropDecreasingEpochs } from "./monotonic-epochs.ts";
import { becomeFollower } from "./role.ts";
import type { PaxosState } from "./state.ts";

/**
 * Handles the result of a snapshot transfer. Replication resumes with the next heartbeat response, which avoids a busy
 * retry loop.
 */
export function onSnapshotSent(s: PaxosState, to: MemberId, index: number, ok: boolean): void {
  const p = s.leadership?.progress.get(to);
  if (p === undefined || p.state !== "snapshot") return;
  p.becomeProbe();
  if (!ok) s.notice("warn", `a snapshot did not reach ${formatId(to)}: retrying`, { peer: formatId(to), index });
}

/**
 * Handles a received snapshot that is on disk. It contains only decided state, so it is valid even if its sender is no
 * longer the leader. It is installed only if it is ahead of the local decided index and this member is not the leader.
 * Values accepted after its index are kept, unless they cannot have been chosen.
 */
export function onSnapshotReceived(s: PaxosState, from: MemberId, snapshot: SnapshotMeta): void {
  assert(s.applied <= s.decided, "the applied index exceeds the decided index");
  const { index, epoch } = snapshot;
  if (index <= s.decided) {
    const localEpoch = s.log.epochAt(index);
    if (localEpoch !== null && localEpoch !== epoch) {
      s.notice(
        "warn",
        `refused a snapshot at slot ${index}: its epoch ${epoch} conflicts with the decided epoch ${localEpoch}`,
      );
      return;
    }
    return acknowledgeSnapshot(s, from);
  }
  if (s.leadership !== null) return;
  // A member that knows of a membership change must not be in a lower round than the one that proposed it. A phase 1
  // that started without the snapshot's membership must be restarted.
  if (epoch > s.round) becomeFollower(s, epoch, 0n, `a snapshot of epoch ${epoch} arrived`);
  else if (s.role !== "follower") becomeFollower(s, s.round, 0n, "a snapshot arrived");
  const suffix = dropDecreasingEpochs(undecidedSlots(s, index + 1), epoch);
  assert(suffix !== null, "the epochs of accepted values decrease within one round");
  installSnapshot(s, from, snapshot);
  s.ballots.reset();
  // Also truncate the stored entries after the snapshot. `replaceUndecidedSlots` rewrites the ones to keep.
  s.writes.resetToSnapshot(snapshot, true);
  s.saveState();
  replaceUndecidedSlots(s, suffix);
  acknowledgeSnapshot(s, from);
}

/**
 * Reports this member's position to the leader. The session is unknown here, so the message carries session 0. The
 * leader accepts session 0 only from an incarnation that it already knows, and it knows the incarnation of any peer to
 * which it has sent a snapshot.
 */
function acknowledgeSnapshot(s: PaxosState, from: MemberId): void {
  const to = s.leader === 0n ? from : s.leader;
  if (to === s.id || to === 0n) return;
  s.send(to, { type: "accepted", session: 0, lastContiguous: lastContiguousSlot(s, s.round) }, s.barrier);
}
