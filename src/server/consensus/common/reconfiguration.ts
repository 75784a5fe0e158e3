/**
 * Validates membership changes, and keeps the leader's peer list consistent with them.
 *
 * A leader accepts one change at a time, and none before it has committed an entry of its own epoch. Otherwise two
 * leaders could each change a different member and end up with disjoint majorities (the bug in Raft's single-server
 * changes: scenario 18 in scenarios/failures.md). When a change takes effect depends on the protocol: see
 * joint-consensus.ts and ../paxos/reconfiguration.ts.
 */

import type { MemberId } from "../../../environment.ts";
import { describeMembership, isJoint, isMember, type Membership, type MembershipChange } from "../membership.ts";
import { changeMembership } from "../membership-change.ts";
import { formatId } from "./format-id.ts";
import type { BaseLeadership, EngineState } from "./state.ts";
import { abortTransfer } from "./transfer.ts";

export type ValidChange = Extract<ReturnType<typeof changeMembership>, { readonly next: Membership }>;

/** Starts replication to a member that the entry at `index` adds. */
export type AddPeer<S, L> = (s: S, leadership: L, id: MemberId, index: number) => void;

/** Returns the membership that `change` leads to, or refuses request `id` and returns null. */
export function validateChange(
  s: EngineState,
  leadership: BaseLeadership,
  id: number,
  change: MembershipChange,
): ValidChange | null {
  const { membership: current, out } = s;
  if (!s.committedInEpoch) {
    out.refuse(id, "not settled", `the first entry of epoch ${s.epoch} is not committed yet: try again soon`);
  } else if (s.memberships.activeIndex > s.commit || isJoint(current)) {
    out.refuse(
      id,
      "change in progress",
      `the membership change at entry ${s.memberships.activeIndex} has not finished yet`,
    );
  } else {
    const step = changeMembership(current, change);
    if (step.kind === "unknown") {
      out.refuse(id, "unknown member", `${formatId(step.member)} is not a member: ${describeMembership(current)}`);
    } else if (step.kind === "invalid") {
      out.refuse(id, "invalid change", step.reason);
    } else {
      const blocker = promotionBlocker(s, leadership, change);
      if (blocker === null) return step;
      out.refuse(id, "learner not ready", blocker);
    }
  }
  return null;
}

/**
 * Returns the reason why a learner cannot be promoted yet, or null. A lagging voter could stall commits, but under load
 * some entries are always in flight, so a lag of up to `maxInflightBytes` is allowed.
 */
function promotionBlocker(s: EngineState, leadership: BaseLeadership, change: MembershipChange): string | null {
  for (const { id, role } of change.set) {
    if (role !== "voter" || !s.membership.learners.includes(id)) continue;
    const p = leadership.progress.get(id);
    const lag = p === undefined ? s.log.lastIndex : s.log.lastIndex - p.match;
    const isActive = p !== undefined && p.lastResponseAt >= s.now - s.options.electionTimeoutMs && p.incarnation !== 0;
    const canCatchUpFromLog = p !== undefined && p.match + 1 >= s.log.firstIndex;
    if (
      !isActive ||
      !canCatchUpFromLog ||
      p.state !== "replicate" ||
      s.log.bytesFrom(p.match + 1) > s.options.maxInflightBytes
    ) {
      return `${formatId(id)} is ${lag} entries behind${isActive ? "" : " and has not responded recently"}: wait until it has caught up`;
    }
  }
  return null;
}

/**
 * Updates the leader's peers for the membership at `index`: adds new peers, updates learner flags, and marks removed
 * peers as being removed, so that they still receive their removal. Aborts a leadership transfer whose target is no
 * longer a voter.
 */
export function updateProgress<S extends EngineState, L extends BaseLeadership>(
  s: S,
  leadership: L,
  next: Membership,
  index: number,
  addPeer: AddPeer<S, L>,
): void {
  for (const [id, p] of leadership.progress) {
    if (isMember(next, id)) {
      p.learner = next.learners.includes(id);
      p.removal = null;
    } else {
      p.removal ??= { index, deadline: s.now + 4 * s.options.electionTimeoutMs };
    }
  }
  for (const id of [...next.voters, ...next.outgoing, ...next.learners]) {
    if (id !== s.id && !leadership.progress.has(id)) addPeer(s, leadership, id, index);
  }
  const to = leadership.transfer?.to;
  if (to !== undefined && !next.voters.includes(to)) abortTransfer(s, leadership, "the target is no longer a voter");
}
