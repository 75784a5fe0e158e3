import type { Entry, Position } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { DeliveryChecker } from "./deliveries.ts";

/**
 * Before it proposes, a leader has delivered every entry of earlier epochs that any member ever delivers. The leader's
 * commit index stands for what it has delivered.
 */
export class PrimaryIntegrity extends DeliveryChecker implements Property {
  readonly name = "primary integrity";
  readonly source = "Zab.tla PrimaryIntegrity; DSN 2011 §III";
  /** The commit index of each epoch's leader when it first proposed. */
  readonly #commitAtFirstProposal = new Map<number, number>();
  /** The last delivered index of each epoch. */
  readonly #delivered = new Map<number, number>();

  stepped(member: ObservedMember): void {
    const { status } = member;
    if (status.role !== "leader" || this.#commitAtFirstProposal.has(status.epoch)) return;
    this.#commitAtFirstProposal.set(status.epoch, status.commit);
    for (const [epoch, index] of this.#delivered) {
      if (epoch < status.epoch && index > status.commit)
        this.#reportMissedEntry(member, status.epoch, { epoch, index }, status.commit);
    }
  }

  protected override checkDelivery(member: ObservedMember, { epoch, index }: Entry): void {
    this.#delivered.set(epoch, Math.max(index, this.#delivered.get(epoch) ?? 0));
    for (const [leaderEpoch, leaderCommit] of this.#commitAtFirstProposal) {
      if (leaderEpoch > epoch && index > leaderCommit)
        this.#reportMissedEntry(member, leaderEpoch, { epoch, index }, leaderCommit);
    }
  }

  #reportMissedEntry(
    member: ObservedMember,
    leaderEpoch: number,
    { epoch, index }: Position,
    leaderCommit: number,
  ): never {
    const description = `entry ${index} of epoch ${epoch} was delivered, but the leader of epoch ${leaderEpoch} started proposing at commit index ${leaderCommit}`;
    violated(this, member, description, { index, leaderEpoch, leaderCommit });
  }
}
