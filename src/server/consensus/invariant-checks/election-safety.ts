/** At most one leader is elected in an epoch, and it does not lead that epoch again after a restart. */
import type { MemberId } from "../../../environment.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

export class ElectionSafety implements Property {
  readonly name = "election safety";
  readonly source = "Raft figure 3; raft.tla ElectionSafety, MoreThanOneLeader";
  readonly #leaders = new Map<number, { readonly id: MemberId; readonly incarnation: number }>();

  stepped(member: ObservedMember): void {
    const { status, id, incarnation } = member;
    if (status.role !== "leader" || member.remainsLeader) return;
    const previousLeader = this.#leaders.get(status.epoch);
    if (previousLeader === undefined) {
      this.#leaders.set(status.epoch, { id, incarnation });
    } else if (previousLeader.id !== id) {
      violated(
        this,
        member,
        `became the leader of epoch ${status.epoch}, but member ${previousLeader.id.toString(16)} was already elected in that epoch`,
        {
          other: previousLeader.id,
        },
      );
    } else if (previousLeader.incarnation !== incarnation) {
      violated(
        this,
        member,
        `became the leader of epoch ${status.epoch} again after being elected in incarnation ${previousLeader.incarnation}`,
        {
          earlierIncarnation: previousLeader.incarnation,
        },
      );
    }
  }
}
