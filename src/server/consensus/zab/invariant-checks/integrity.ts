import type { Entry } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { DeliveryChecker } from "./deliveries.ts";
import type { Proposals } from "./proposals.ts";

/** Every delivered entry was proposed by a leader, with the same zxid and contents. */
export class Integrity extends DeliveryChecker implements Property {
  readonly name = "integrity";
  readonly source = "Zab.tla Integrity; DSN 2011 §III";
  readonly #proposals: Proposals;

  constructor(proposals: Proposals) {
    super();
    this.#proposals = proposals;
  }

  protected override checkDelivery(member: ObservedMember, entry: Entry): void {
    if (this.#proposals.has(entry)) return;
    violated(this, member, `delivers entry ${entry.index} of epoch ${entry.epoch}, which no leader proposed`, {
      index: entry.index,
    });
  }
}
