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
    const known = this.#leaders.get(status.epoch);
    if (known === undefined) {
      this.#leaders.set(status.epoch, { id, incarnation });
    } else if (known.id !== id) {
      violated(this, member, `leads epoch ${status.epoch}, which member ${known.id.toString(16)} has led`, {
        other: known.id,
      });
    } else if (known.incarnation !== incarnation) {
      violated(this, member, `leads epoch ${status.epoch} again, which it led in incarnation ${known.incarnation}`, {
        earlierIncarnation: known.incarnation,
      });
    }
  }
}
