/**
 * Messages of one key come in the order in which their sends were acknowledged: before the first delivery of a message all
 * those are gone, done or dead, whose send was over before its own was begun. Not for those that are delayed, which come
 * when they are due, nor for replayed ones, which come to the end of their line.
 */

import { tokenOf } from "../../../../client/work/queue/layout.ts";
import type { Truth } from "../../history.ts";
import { type KeyLife, livesUnder } from "../../recipes/key-lifetimes.ts";
import type { Given, Send, WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { grouped } from "../recipes/describe.ts";
import { givenText, sendText } from "./describe.ts";

const NAME = "order of a key";

export const keyOrder: WorkChecker = {
  name: NAME,
  source: "client/work/queue/queue.ts, sender.ts; Amazon SQS, message groups",
  check({ sends, given }, truth) {
    const inLines = sends.filter(({ key, isDelayed }) => key !== null && !isDelayed);
    const deliveries = new Map<number, Given>();
    for (const one of given) if (!deliveries.has(one.number)) deliveries.set(one.number, one);
    const stays = firstStays(truth);
    for (const ofKey of grouped(inLines, ({ queue, key }) => `${queue} ${key}`).values()) {
      const known = ofKey.filter(({ fate, isDuplicate }) => fate === "acknowledged" && !isDuplicate);
      for (const later of ofKey) {
        const delivery = deliveries.get(later.number);
        if (delivery === undefined) continue;
        const overtaken = known.find((earlier) => isBefore(earlier, later) && isThere(stays, earlier, delivery));
        if (overtaken === undefined) continue;
        return violation(NAME, `${givenText(delivery)} came before ${sendText(overtaken)} which was sent before it`);
      }
    }
    return null;
  },
};

function isBefore({ returned }: Send, { invoked }: Send): boolean {
  return returned !== null && returned.order < invoked.order;
}

function isThere(stays: ReadonlyMap<string, KeyLife>, { token }: Send, { at }: Given): boolean {
  const stay = stays.get(token ?? "");
  return stay !== undefined && (stay.deleted === null || stay.deleted.moment.order > at.order);
}

/** Of each message: from when to when it was in its line for the first time. */
function firstStays(truth: Truth): ReadonlyMap<string, KeyLife> {
  const stays = new Map<string, KeyLife>();
  for (const life of livesUnder(truth, "queue/")) {
    if (!/^queue\/[^/]+\/\/k\//.test(life.key)) continue;
    const token = tokenOf(life.key);
    if (!stays.has(token)) stays.set(token, life);
  }
  return stays;
}
