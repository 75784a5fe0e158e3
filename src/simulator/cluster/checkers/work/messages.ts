/**
 * Checks that from its send until its acknowledgement, a message is in exactly one location: ready, in its message
 * group, delayed or dead-lettered. A transaction that deletes it must either move it or be a consumer's
 * acknowledgement.
 *
 * Also checks that an acknowledged send stored its message, that a refused send is never delivered, and that consumers
 * receive only messages that were sent.
 */

import { messageIdOf } from "../../../../work/storage/layout.ts";
import type { ReferenceHistory, Violation } from "../../history.ts";
import { DONE_PREFIX, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { deliveryText, sendText } from "./describe.ts";

const NAME = "no message is lost";
const MESSAGE_KEY = /^queue\/([^/]+)\/\/[mkdx]\//;

export const messages: WorkChecker = {
  name: NAME,
  source: "work/queue/queue.ts; docs/internals/work.md",
  check(history, reference) {
    const locations = new MessageLocations();
    return locations.replay(history, reference) ?? checkSends(history, locations) ?? checkDeliveries(history);
  },
};

class MessageLocations {
  /** The sequence number of the commit that first stored each message, by message ID. */
  readonly firstStored = new Map<string, number>();
  readonly #keys = new Map<string, Set<string>>();

  replay({ deliveries }: WorkHistory, { changes }: ReferenceHistory): Violation | null {
    for (const { revision, events, committed } of changes) {
      const touched = new Set<string>();
      const done = new Set<string>();
      for (const { type, kv } of events) {
        if (type === "put" && kv.key.startsWith(DONE_PREFIX)) done.add(deliveries[Number(kv.value)]?.token ?? "");
        if (!MESSAGE_KEY.test(kv.key)) continue;
        const token = messageIdOf(kv.key);
        touched.add(token);
        if (!this.firstStored.has(token)) this.firstStored.set(token, committed.order);
        const keys = this.#keys.get(token) ?? new Set();
        this.#keys.set(token, keys);
        if (type === "put") keys.add(kv.key);
        else keys.delete(kv.key);
      }
      for (const token of touched) {
        const keys = this.#keys.get(token) ?? new Set();
        if (keys.size === 1) continue;
        if (keys.size > 1) return violation(NAME, `${token} is in several locations at ${revision}`, [...keys]);
        if (done.has(token)) continue;
        return violation(NAME, `${token} was deleted at ${revision} without an acknowledgement`);
      }
    }
    return null;
  }
}

function checkSends({ sends }: WorkHistory, { firstStored }: MessageLocations): Violation | null {
  for (const send of sends) {
    const { outcome, token, returned } = send;
    if (outcome !== "acknowledged" || returned === null) continue;
    const storedAt = firstStored.get(token ?? "");
    if (storedAt !== undefined && storedAt < returned.order) continue;
    return violation(NAME, `${sendText(send)} was acknowledged as ${token} before it was stored`);
  }
  return null;
}

function checkDeliveries({ deliveries, sends }: WorkHistory): Violation | null {
  const numbers = new Map<string, number>();
  for (const delivery of deliveries) {
    const { queue, number, token } = delivery;
    const send = sends[number];
    if (send === undefined || send.queue !== queue || send.key !== delivery.key) {
      return violation(NAME, `${deliveryText(delivery)} matches no send to that queue`);
    }
    if (send.outcome === "refused") return violation(NAME, `${deliveryText(delivery)} comes from a refused send`);
    if (send.token !== null && !send.isDuplicate && send.token !== token) {
      return violation(
        NAME,
        `${deliveryText(delivery)} has message ID ${token}, but ${sendText(send)} returned ${send.token}`,
      );
    }
    const known = numbers.get(token) ?? number;
    if (known !== number) return violation(NAME, `${deliveryText(delivery)} has the same ID as message ${known}`);
    numbers.set(token, number);
  }
  return null;
}
