/**
 * Checks that only the holder of a message acknowledges it, rejects it or writes under its guard. The claim on the
 * message or its group must exist from the holder's fencing token until the write, with no new attempt in between.
 *
 * Also checks that a successful ack or reject was committed, that a refused one was not, and that a message is
 * acknowledged at most once.
 */
import type { Violation } from "../../history.ts";
import {
  type DeliveryRecord,
  DONE_PREFIX,
  GUARDED_PREFIX,
  REJECTED_PREFIX,
  type WorkChecker,
  type WorkHistory,
} from "../../work/history.ts";
import { violation } from "../describe.ts";
import { deliveryText } from "./describe.ts";
import { Claims, type Put, putsUnder } from "./library-writes.ts";

const NAME = "only holders acknowledge";

export const holders: WorkChecker = {
  name: NAME,
  source: "work/queue/store/claim.ts, delivery.ts; Kleppmann 2016, fencing tokens",
  check(history, reference) {
    const done = putsUnder(reference, DONE_PREFIX);
    const rejected = putsUnder(reference, REJECTED_PREFIX);
    const queues = new Set(history.deliveries.map(({ queue }) => queue));
    for (const queue of queues) {
      const claims = new Claims(reference, `queue/${queue}//`);
      const guarded = putsUnder(reference, `${GUARDED_PREFIX}${queue}/`);
      for (const put of [...done, ...rejected, ...guarded]) {
        const delivery = history.deliveries[Number(put.value)];
        if (delivery?.queue !== queue) continue;
        const problem = claims.checkWrite(delivery, put.revision);
        if (problem !== null)
          return violation(NAME, `${put.key} was written at ${put.revision} by ${deliveryText(delivery)}: ${problem}`);
      }
    }
    return (
      checkOnce(history, done) ?? checkOutcomes(history, "ack", done) ?? checkOutcomes(history, "reject", rejected)
    );
  },
};

function checkOnce({ deliveries }: WorkHistory, done: readonly Put[]): Violation | null {
  const acknowledgedBy = new Map<string, DeliveryRecord>();
  for (const { value, revision } of done) {
    const delivery = deliveries[Number(value)];
    if (delivery === undefined) continue;
    const other = acknowledgedBy.get(delivery.token);
    if (other !== undefined) {
      return violation(NAME, `${deliveryText(delivery)} was acknowledged at ${revision}, after ${deliveryText(other)}`);
    }
    acknowledgedBy.set(delivery.token, delivery);
  }
  return null;
}

function checkOutcomes(
  { deliveries }: WorkHistory,
  action: DeliveryRecord["action"],
  puts: readonly Put[],
): Violation | null {
  const written = new Map(puts.map((put) => [Number(put.value), put]));
  for (const delivery of deliveries) {
    if (delivery.action !== action) continue;
    const put = written.get(delivery.index);
    if (delivery.outcome === "refused" && put !== undefined) {
      return violation(
        NAME,
        `${deliveryText(delivery)}: its ${action} was reported as refused, but was committed at ${put.revision}`,
      );
    }
    if (delivery.outcome !== "acknowledged") continue;
    if (put === undefined || (delivery.settled !== null && put.timestamp.order > delivery.settled.order)) {
      return violation(
        NAME,
        `${deliveryText(delivery)}: its ${action} was reported as successful, but was not committed by then`,
      );
    }
  }
  return null;
}
