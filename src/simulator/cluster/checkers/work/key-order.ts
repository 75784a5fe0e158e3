/**
 * Checks that the messages of a group are delivered in send order. If the send of A was acknowledged before the send of
 * B began, A must be acknowledged or dead-lettered before B is first delivered. Delayed messages are exempt because
 * they are delivered when due, and replayed ones because they rejoin at the end of their group.
 */

import { messageIdOf } from "../../../../work/storage/layout.ts";
import type { ReferenceHistory } from "../../history.ts";
import { type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import type { DeliveryRecord, Send, WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { groupBy } from "../recipes/describe.ts";
import { deliveryText, sendText } from "./describe.ts";

const NAME = "message groups are delivered in order";

export const keyOrder: WorkChecker = {
  name: NAME,
  source: "work/queue/queue.ts, sender.ts; Amazon SQS, message groups",
  check({ sends, deliveries: given }, reference) {
    const groupedSends = sends.filter(({ key, isDelayed }) => key !== null && !isDelayed);
    const deliveries = new Map<number, DeliveryRecord>();
    for (const delivery of given) if (!deliveries.has(delivery.number)) deliveries.set(delivery.number, delivery);
    const lifetimes = firstLifetimes(reference);
    for (const ofKey of groupBy(groupedSends, ({ queue, key }) => `${queue} ${key}`).values()) {
      const known = ofKey.filter(({ outcome, isDuplicate }) => outcome === "acknowledged" && !isDuplicate);
      for (const later of ofKey) {
        const delivery = deliveries.get(later.number);
        if (delivery === undefined) continue;
        const overtaken = known.find(
          (earlier) => isBefore(earlier, later) && isStillQueued(lifetimes, earlier, delivery),
        );
        if (overtaken === undefined) continue;
        return violation(NAME, `${deliveryText(delivery)} came before ${sendText(overtaken)} which was sent before it`);
      }
    }
    return null;
  },
};

function isBefore({ returned }: Send, { invoked }: Send): boolean {
  return returned !== null && returned.order < invoked.order;
}

function isStillQueued(lifetimes: ReadonlyMap<string, KeyLifetime>, { token }: Send, { at }: DeliveryRecord): boolean {
  const lifetime = lifetimes.get(token ?? "");
  return lifetime !== undefined && (lifetime.deleted === null || lifetime.deleted.timestamp.order > at.order);
}

/** Returns, by message ID, the lifetime of the first key that stored each message in its message group. */
function firstLifetimes(reference: ReferenceHistory): ReadonlyMap<string, KeyLifetime> {
  const lifetimes = new Map<string, KeyLifetime>();
  for (const lifetime of lifetimesUnder(reference, "queue/")) {
    if (!/^queue\/[^/]+\/\/k\//.test(lifetime.key)) continue;
    const token = messageIdOf(lifetime.key);
    if (!lifetimes.has(token)) lifetimes.set(token, lifetime);
  }
  return lifetimes;
}
