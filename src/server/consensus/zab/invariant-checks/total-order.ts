import type { Entry, Position } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { DeliveryChecker, formatZxid } from "./deliveries.ts";

/** If any member delivers entry `a` before entry `b`, every member that delivers `b` delivers `a` first. */
export class TotalOrder extends DeliveryChecker implements Property {
  readonly name = "total order";
  readonly source = "Zab.tla TotalOrder; DSN 2011 §III";
  /** The immediate predecessor of each delivered entry, by zxid. By induction, this determines all earlier entries. */
  readonly #predecessors = new Map<string, Position>();

  protected override checkDelivery(member: ObservedMember, entry: Entry, previous: Position): void {
    const predecessor = this.#predecessors.get(formatZxid(entry));
    if (predecessor === undefined) this.#predecessors.set(formatZxid(entry), previous);
    else if (predecessor.index !== previous.index || predecessor.epoch !== previous.epoch) {
      violated(
        this,
        member,
        `delivers ${formatZxid(entry)} after ${formatZxid(previous)}, but another member delivered it after ${formatZxid(predecessor)}`,
        {
          index: entry.index,
        },
      );
    }
  }
}
