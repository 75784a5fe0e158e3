/**
 * Checks that a leader proposes nothing after an undecided membership change, and starts a change only after a value of
 * its own round is decided. This keeps the acceptors of each slot unambiguous.
 */
import { type Effects, EntryKind } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type ObservedGroup, type Property, violated } from "../../invariant-checks/property.ts";

export class OneChangeAtATime implements Property {
  readonly name = "one membership change at a time";
  readonly source = "Lamport, Malkhi and Zhou, Reconfiguring a State Machine, §3 (R-alpha with alpha = 1)";
  readonly #group: ObservedGroup;

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  drained(member: ObservedMember, { write }: Effects): void {
    const { status } = member;
    if (write === null || status.role !== "leader") return;
    for (const { index, kind, epoch } of write.entries) {
      if (kind !== EntryKind.membership) continue;
      if (status.lastIndex > index && status.commit < index) {
        const description = `proposes slot ${status.lastIndex} after the change in slot ${index}, which is not decided`;
        violated(this, member, description, { index, commit: status.commit });
      }
      if (epoch !== status.epoch || member.leadershipEpoch !== status.epoch) continue;
      const decidedEpoch = this.#group.committed.epochAt(status.commit);
      if (decidedEpoch === status.epoch) continue;
      const description = `changes the membership in slot ${index} before a value of its round ${status.epoch} is decided`;
      violated(this, member, description, { index, decidedEpoch });
    }
  }
}
