/** Computes the memberships that implement a requested change. */
import type { MemberId } from "../../environment.ts";
import { compareIds, isJoint, type Membership, type MembershipChange, validateMembership } from "./membership.ts";

/** The result of `changeMembership`. For a joint change, a second log entry moves from `next` to `target`. */
export type MembershipStep =
  | { readonly kind: "simple"; readonly next: Membership }
  | { readonly kind: "joint"; readonly next: Membership; readonly target: Membership }
  /** The change removes an ID that is not a member. */
  | { readonly kind: "unknown"; readonly member: MemberId }
  | { readonly kind: "invalid"; readonly reason: string };

/**
 * Computes the next membership. If at most one voter is added or removed, the change takes a single step, because every
 * old majority then intersects every new one (Raft thesis §4.1). Otherwise it uses joint consensus. Any change is
 * invalid while `current` is joint.
 */
export function changeMembership(current: Membership, change: MembershipChange): MembershipStep {
  if (isJoint(current))
    return { kind: "invalid", reason: "a joint membership change is still in progress: retry when it has finished" };
  const voters = new Set(current.voters);
  const learners = new Set(current.learners);
  const seenIds = new Set<MemberId>();
  for (const id of [...change.set.map((member) => member.id), ...change.remove]) {
    if (seenIds.has(id)) return { kind: "invalid", reason: `member ${id} is named twice in one change` };
    seenIds.add(id);
  }
  for (const id of change.remove) {
    if (!voters.delete(id) && !learners.delete(id)) return { kind: "unknown", member: id };
  }
  for (const { id, role } of change.set) {
    (role === "voter" ? voters : learners).add(id);
    (role === "voter" ? learners : voters).delete(id);
  }
  const target: Membership = {
    voters: [...voters].sort(compareIds),
    outgoing: [],
    learners: [...learners].sort(compareIds),
    learnersNext: [],
  };
  const reason = validateMembership(target);
  if (reason !== null) return { kind: "invalid", reason };
  const changedVoters =
    current.voters.filter((id) => !voters.has(id)).length +
    target.voters.filter((id) => !current.voters.includes(id)).length;
  if (changedVoters <= 1) return { kind: "simple", next: target };
  const isCurrentVoter = (id: MemberId): boolean => current.voters.includes(id);
  const next: Membership = {
    voters: target.voters,
    outgoing: current.voters,
    // A voter that becomes a learner still votes in the outgoing set until the joint membership is left.
    learners: target.learners.filter((id) => !isCurrentVoter(id)),
    learnersNext: target.learners.filter(isCurrentVoter),
  };
  return { kind: "joint", next, target };
}

/** The membership that follows a joint one. */
export function leaveJoint(membership: Membership): Membership {
  return {
    voters: membership.voters,
    outgoing: [],
    learners: [...membership.learners, ...membership.learnersNext].sort(compareIds),
    learnersNext: [],
  };
}
