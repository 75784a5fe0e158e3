/**
 * Membership changes.
 *
 * A change in slot i applies to the slots after i, once it is decided. The old members decide slot i, and the leader
 * proposes nothing after it until then. The acceptors of each slot are therefore unambiguous, and one change can
 * replace every member without a joint membership. The first value after a change is a no-op. Once the new members have
 * decided it, a quorum of them has durably recorded that the change is decided (decided.ts), and the old members can
 * shut down.
 *
 * The leader that proposes a change needs no phase 1 with the new members, because no other proposer can have used the
 * later slots in a lower round. A new leader that finds a change that may have been chosen does need one (proposer.ts;
 * the proof is in docs/internals/paxos.md).
 */

import type { MemberId } from "../../../environment.ts";
import { updateProgress, type ValidChange } from "../common/reconfiguration.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { describeMembership, encodeMembershipEntry } from "../membership.ts";
import { newProgress, proposeAsLeader } from "./leadership.ts";
import type { Leadership, PaxosState } from "./state.ts";

/** Proposes the change in one step, even if Raft would need a joint membership, and queues the no-op after it. */
export function proposeMembership(
  s: PaxosState,
  leadership: Leadership,
  change: ValidChange,
  context: Uint8Array,
): Entry {
  const next = change.kind === "joint" ? change.target : change.next;
  const entry = proposeAsLeader(
    s,
    leadership,
    EntryKind.membership,
    encodeMembershipEntry({ membership: next, context }),
  );
  proposeAsLeader(s, leadership, EntryKind.noop, new Uint8Array(0));
  s.notice("info", `new membership at slot ${entry.index}: ${describeMembership(next)}`, { index: entry.index });
  updateProgress(s, leadership, next, entry.index, addPeer);
  return entry;
}

function addPeer(s: PaxosState, leadership: Leadership, id: MemberId): void {
  leadership.progress.set(id, newProgress(s, id));
}

/**
 * Stops replicating to removed peers that have been notified of their removal or whose deadline has passed. A peer is
 * kept until a slot after its removal is decided.
 */
export function dropRemovedPeers(s: PaxosState, leadership: Leadership): void {
  for (const [id, { removal, match, sentCommit }] of leadership.progress) {
    if (removal === null || s.decided <= removal.index) continue;
    const notified = match > removal.index && sentCommit > removal.index;
    if (notified || s.now >= removal.deadline) leadership.progress.delete(id);
  }
}
