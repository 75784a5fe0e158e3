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

  protected override checkDelivery(member: ObservedMember, entry: Entry, before: Position): void {
    const known = this.#predecessors.get(formatZxid(entry));
    if (known === undefined) this.#predecessors.set(formatZxid(entry), before);
    else if (known.index !== before.index || known.epoch !== before.epoch) {
      violated(
        this,
        member,
        `delivers ${formatZxid(entry)} after ${formatZxid(before)}; another member delivered it after ${formatZxid(known)}`,
        {
          index: entry.index,
        },
      );
    }
  }
}
