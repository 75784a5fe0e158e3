/**
 * From its send until its acknowledgement a message is at one place: ready, in its line, delayed, or among the dead letters.
 * What takes it away puts it at another, or is the acknowledgement of a consumer. A send that was acknowledged had put it
 * there, one that was refused never does, and consumers are given what was sent.
 */

import { tokenOf } from "../../../../client/work/queue/layout.ts";
import type { Truth, Violation } from "../../history.ts";
import { DONE_PREFIX, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { givenText, sendText } from "./describe.ts";

const NAME = "no message is lost";
const PLACE = /^queue\/([^/]+)\/\/[mkdx]\//;

export const messages: WorkChecker = {
  name: NAME,
  source: "client/work/queue/queue.ts; docs/internals/work.md",
  check(history, truth) {
    const places = new Places();
    return places.follow(history, truth) ?? checkSends(history, places) ?? checkGiven(history);
  },
};

class Places {
  /** The revision's moment at which a message was there first, by its name. */
  readonly first = new Map<string, number>();
  readonly #keys = new Map<string, Set<string>>();

  follow({ given }: WorkHistory, { changes }: Truth): Violation | null {
    for (const { revision, events, committed } of changes) {
      const touched = new Set<string>();
      const done = new Set<string>();
      for (const { type, kv } of events) {
        if (type === "put" && kv.key.startsWith(DONE_PREFIX)) done.add(given[Number(kv.value)]?.token ?? "");
        if (!PLACE.test(kv.key)) continue;
        const token = tokenOf(kv.key);
        touched.add(token);
        if (!this.first.has(token)) this.first.set(token, committed.order);
        const keys = this.#keys.get(token) ?? new Set();
        this.#keys.set(token, keys);
        if (type === "put") keys.add(kv.key);
        else keys.delete(kv.key);
      }
      for (const token of touched) {
        const keys = this.#keys.get(token) ?? new Set();
        if (keys.size === 1) continue;
        if (keys.size > 1) return violation(NAME, `${token} is at several places at ${revision}`, [...keys]);
        if (done.has(token)) continue;
        return violation(NAME, `${token} was taken away at ${revision}, and nobody acknowledged it`);
      }
    }
    return null;
  }
}

function checkSends({ sends }: WorkHistory, { first }: Places): Violation | null {
  for (const send of sends) {
    const { fate, token, returned } = send;
    if (fate !== "acknowledged" || returned === null) continue;
    const there = first.get(token ?? "");
    if (there !== undefined && there < returned.order) continue;
    return violation(NAME, `${sendText(send)} was acknowledged as ${token}, and was nowhere then`);
  }
  return null;
}

function checkGiven({ given, sends }: WorkHistory): Violation | null {
  const numbers = new Map<string, number>();
  for (const one of given) {
    const { queue, number, token } = one;
    const send = sends[number];
    if (send === undefined || send.queue !== queue || send.key !== one.key) {
      return violation(NAME, `${givenText(one)} is not what anybody sent there`);
    }
    if (send.fate === "refused") return violation(NAME, `${givenText(one)} is of a send that was refused`);
    if (send.token !== null && !send.isDuplicate && send.token !== token) {
      return violation(NAME, `${givenText(one)} is ${token}, and ${sendText(send)} was told ${send.token}`);
    }
    const known = numbers.get(token) ?? number;
    if (known !== number) return violation(NAME, `${givenText(one)} has the name of message ${known}`);
    numbers.set(token, number);
  }
  return null;
}
