import type { Entry } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { DeliveryChecker } from "./deliveries.ts";

/**
 * For any two members, the entries that one delivered are a prefix of those that the other delivered. This class
 * compares the zxids at each index, and `Integrity` checks the contents.
 */
export class Agreement extends DeliveryChecker implements Property {
  readonly name = "agreement";
  readonly source = "Zab.tla Agreement; DSN 2011 §III";
  /** The epoch of the entry delivered at each index. */
  readonly #delivered: (number | undefined)[] = [];

  protected override checkDelivery(member: ObservedMember, { index, epoch }: Entry): void {
    const knownEpoch = this.#delivered[index];
    if (knownEpoch === undefined) this.#delivered[index] = epoch;
    else if (knownEpoch !== epoch) {
      violated(
        this,
        member,
        `delivers entry ${index} of epoch ${epoch}, but another member delivered an entry of epoch ${knownEpoch} at that index`,
        {
          index,
          knownEpoch,
        },
      );
    }
  }
}
