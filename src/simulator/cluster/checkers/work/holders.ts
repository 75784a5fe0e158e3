/**
 * Nobody acknowledges, rejects or writes for what another has: a claim, on the message or its line, is there from the fence
 * of its holder until each write that is made in its name, and nobody began the message anew meanwhile. What was told to be
 * written was, what was refused was not; a message is acknowledged once.
 */
import type { Violation } from "../../history.ts";
import {
  DONE_PREFIX,
  type Given,
  GUARDED_PREFIX,
  REJECTED_PREFIX,
  type WorkChecker,
  type WorkHistory,
} from "../../work/history.ts";
import { violation } from "../describe.ts";
import { givenText } from "./describe.ts";
import { Claims, type Put, putsUnder } from "./library-writes.ts";

const NAME = "only holders acknowledge";

export const holders: WorkChecker = {
  name: NAME,
  source: "client/work/queue/claim.ts, delivery.ts; Kleppmann 2016, fencing tokens",
  check(history, truth) {
    const done = putsUnder(truth, DONE_PREFIX);
    const rejected = putsUnder(truth, REJECTED_PREFIX);
    const queues = new Set(history.given.map(({ queue }) => queue));
    for (const queue of queues) {
      const claims = new Claims(truth, `queue/${queue}//`);
      const guarded = putsUnder(truth, `${GUARDED_PREFIX}${queue}/`);
      for (const put of [...done, ...rejected, ...guarded]) {
        const given = history.given[Number(put.value)];
        if (given?.queue !== queue) continue;
        const fault = claims.faultOf(given, put.revision);
        if (fault !== null)
          return violation(NAME, `${put.key} was written at ${put.revision} by ${givenText(given)}: ${fault}`);
      }
    }
    return checkOnce(history, done) ?? checkFates(history, "ack", done) ?? checkFates(history, "reject", rejected);
  },
};

function checkOnce({ given }: WorkHistory, done: readonly Put[]): Violation | null {
  const by = new Map<string, Given>();
  for (const { value, revision } of done) {
    const one = given[Number(value)];
    if (one === undefined) continue;
    const other = by.get(one.token);
    if (other !== undefined) {
      return violation(NAME, `${givenText(one)} was acknowledged at ${revision}, after ${givenText(other)}`);
    }
    by.set(one.token, one);
  }
  return null;
}

function checkFates({ given }: WorkHistory, how: Given["how"], puts: readonly Put[]): Violation | null {
  const written = new Map(puts.map((put) => [Number(put.value), put]));
  for (const one of given) {
    if (one.how !== how) continue;
    const put = written.get(one.index);
    if (one.fate === "refused" && put !== undefined) {
      return violation(
        NAME,
        `${givenText(one)} was told that its ${how} is refused, and it was made at ${put.revision}`,
      );
    }
    if (one.fate !== "acknowledged") continue;
    if (put === undefined || (one.settled !== null && put.moment.order > one.settled.order)) {
      return violation(NAME, `${givenText(one)} was told that its ${how} is made, and it was not`);
    }
  }
  return null;
}
