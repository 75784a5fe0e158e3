/**
 * Membership changes in Raft and Zab (Raft thesis §4).
 *
 * A membership takes effect on a member as soon as its entry is in that member's log. A change of more than one voter
 * goes through a joint membership, which the current leader leaves once the joint entry is committed.
 *
 * ZooKeeper instead activates a membership on commit, and a new leader has to find and finish a pending change. Here
 * the log alone determines the membership, so Zab's election, discovery and synchronisation need no extra rule. Quorums
 * of consecutive memberships intersect, so a candidate that missed a committed membership cannot form a quorum without
 * a member whose log is more up to date.
 */

import { assert } from "../../../errors.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { describeMembership, encodeMembershipEntry, isJoint, type Membership } from "../membership.ts";
import { leaveJoint } from "../membership-change.ts";
import { appendAsLeader } from "./log-updates.ts";
import { type AddPeer, updateProgress } from "./reconfiguration.ts";
import type { BaseLeadership, EngineState } from "./state.ts";

/** Appends a membership entry as the leader, and starts using that membership immediately. */
export function appendMembership<S extends EngineState, L extends BaseLeadership>(
  s: S,
  leadership: L,
  membership: Membership,
  context: Uint8Array,
  addPeer: AddPeer<S, L>,
): Entry {
  const entry = appendAsLeader(s, leadership, EntryKind.membership, encodeMembershipEntry({ membership, context }));
  s.memberships.append(entry.index, membership);
  s.notice("info", `new membership at index ${entry.index}: ${describeMembership(membership)}`, {
    index: entry.index,
  });
  updateProgress(s, leadership, membership, entry.index, addPeer);
  return entry;
}

/** Leaves a committed joint membership. Unlike a requested change, this is never refused. */
export function leaveJointMembership<S extends EngineState, L extends BaseLeadership>(
  s: S,
  leadership: L,
  addPeer: AddPeer<S, L>,
): void {
  const { active, activeIndex } = s.memberships;
  assert(isJoint(active) && activeIndex <= s.commit, "only a committed joint membership can be left");
  appendMembership(s, leadership, leaveJoint(active), new Uint8Array(0), addPeer);
}

/** Stops replicating to peers whose removal is committed, once they have been notified of it or have timed out. */
export function dropRemovedPeers(s: EngineState, leadership: BaseLeadership): void {
  for (const [id, p] of leadership.progress) {
    const { removal } = p;
    if (removal === null || s.commit < removal.index) continue;
    const notified = p.match >= removal.index && p.sentCommit >= removal.index;
    if (notified || s.now >= removal.deadline) leadership.progress.delete(id);
  }
}
