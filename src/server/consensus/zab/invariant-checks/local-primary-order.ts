import type { Entry, Position } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { DeliveryChecker } from "./deliveries.ts";
import type { Proposals } from "./proposals.ts";

/** The proposals of one leader are delivered in order and without gaps. */
export class LocalPrimaryOrder extends DeliveryChecker implements Property {
  readonly name = "local primary order";
  readonly source = "Zab.tla LocalPrimaryOrder; DSN 2011 §III";
  readonly #proposals: Proposals;

  constructor(proposals: Proposals) {
    super();
    this.#proposals = proposals;
  }

  protected override checkDelivery(member: ObservedMember, entry: Entry, previous: Position): void {
    const counter = this.#proposals.counterOf(entry);
    // After an entry or snapshot of another epoch, delivery must start with this epoch's first proposal.
    const previousCounter = previous.epoch === entry.epoch ? this.#proposals.counterOf(previous) : null;
    const expected = previousCounter === null ? 0 : previousCounter + 1;
    if (counter === null || counter === expected) return;
    const description = `delivers proposal ${counter} of epoch ${entry.epoch}, but the next expected proposal is ${expected}`;
    violated(this, member, description, { index: entry.index });
  }
}
