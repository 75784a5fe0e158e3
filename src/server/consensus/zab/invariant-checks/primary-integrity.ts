import type { Entry, Position } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { Deliveries } from "./deliveries.ts";

/** Before it proposes, a leader has delivered every entry of earlier epochs that any member ever delivers. */
export class PrimaryIntegrity extends Deliveries implements Property {
  readonly name = "primary integrity";
  readonly source = "Zab.tla PrimaryIntegrity; DSN 2011 §III";
  /** The commit index of each epoch's leader when it first proposed. */
  readonly #commitAtFirstProposal = new Map<number, number>();
  /** The last delivered index of each epoch. */
  readonly #delivered = new Map<number, number>();

  stepped(member: ObservedMember): void {
    const { now } = member;
    if (now.role !== "leader" || this.#commitAtFirstProposal.has(now.epoch)) return;
    this.#commitAtFirstProposal.set(now.epoch, now.commit);
    for (const [epoch, index] of this.#delivered) {
      if (epoch < now.epoch && index > now.commit)
        this.#reportMissedEntry(member, now.epoch, { epoch, index }, now.commit);
    }
  }

  protected override checkDelivery(member: ObservedMember, { epoch, index }: Entry): void {
    this.#delivered.set(epoch, Math.max(index, this.#delivered.get(epoch) ?? 0));
    for (const [later, known] of this.#commitAtFirstProposal) {
      if (later > epoch && index > known) this.#reportMissedEntry(member, later, { epoch, index }, known);
    }
  }

  #reportMissedEntry(member: ObservedMember, leaderEpoch: number, { epoch, index }: Position, known: number): never {
    const description = `entry ${index} of epoch ${epoch} is delivered; the leader of ${leaderEpoch} proposed with ${known} delivered`;
    violated(this, member, description, { index, leaderEpoch, known });
  }
}
