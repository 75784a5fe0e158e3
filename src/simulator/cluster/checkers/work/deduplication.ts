/**
 * Checks that a deduplication ID yields one message, regardless of how many clients send it and how often. At most one
 * acknowledged send is reported as the original, all return the same message ID, and consumers receive only that
 * message.
 */
import type { WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { groupBy } from "../recipes/describe.ts";
import { deliveryText, sendText } from "./describe.ts";

const NAME = "one message per deduplication ID";

export const deduplication: WorkChecker = {
  name: NAME,
  source: "work/queue/send/sender.ts; Amazon SQS, deduplication ids",
  check({ sends, deliveries: given }) {
    const withId = sends.filter(({ id }) => id !== null);
    for (const ofId of groupBy(withId, ({ queue, id }) => `${queue} ${id}`).values()) {
      const acknowledged = ofId.filter(({ outcome }) => outcome === "acknowledged");
      const [first, second] = acknowledged.filter(({ isDuplicate }) => !isDuplicate);
      if (first !== undefined && second !== undefined) {
        return violation(NAME, `${sendText(first)} and ${sendText(second)} were both reported as the original`);
      }
      const other = acknowledged.find(({ token }) => token !== acknowledged[0]?.token);
      if (other !== undefined) {
        return violation(
          NAME,
          `${sendText(other)} returned message ID ${other.token}, but another send returned ${acknowledged[0]?.token}`,
        );
      }
      const numbers = new Set(ofId.map(({ number }) => number));
      const deliveries = given.filter(({ number }) => numbers.has(number));
      const [firstDelivery] = deliveries;
      const duplicate = deliveries.find(({ token }) => token !== (first?.token ?? firstDelivery?.token));
      if (duplicate !== undefined)
        return violation(NAME, `${deliveryText(duplicate)} is not the only message with its deduplication ID`);
    }
    return null;
  },
};
