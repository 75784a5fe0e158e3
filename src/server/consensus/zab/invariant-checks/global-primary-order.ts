import type { Entry, Position } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { DeliveryChecker, formatZxid } from "./deliveries.ts";

/** Entries of an earlier epoch are delivered before entries of a later epoch. */
export class GlobalPrimaryOrder extends DeliveryChecker implements Property {
  readonly name = "global primary order";
  readonly source = "Zab.tla GlobalPrimaryOrder; DSN 2011 §III";

  protected override checkDelivery(member: ObservedMember, entry: Entry, previous: Position): void {
    if (entry.epoch >= previous.epoch) return;
    violated(this, member, `delivers ${formatZxid(entry)} after ${formatZxid(previous)}, which has a later epoch`, {
      index: entry.index,
    });
  }
}
