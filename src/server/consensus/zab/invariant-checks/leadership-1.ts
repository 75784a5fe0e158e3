import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type ObservedGroup, type Property, violated } from "../../invariant-checks/property.ts";

/** No two members lead the same epoch at the same time. */
export class Leadership1 implements Property {
  readonly name = "leadership 1";
  readonly source = "Zab.tla Leadership1";
  readonly #group: ObservedGroup;

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  stepped(member: ObservedMember): void {
    const { status, before } = member;
    if (status.role !== "leader" || (before.role === "leader" && before.epoch === status.epoch)) return;
    for (const other of this.#group.members.values()) {
      if (other === member || other.incarnation === 0 || !other.isLeaderOf(status.epoch)) continue;
      violated(
        this,
        member,
        `becomes leader of epoch ${status.epoch} while member ${other.id.toString(16)} is also its leader`,
        {
          other: other.id,
        },
      );
    }
  }
}
