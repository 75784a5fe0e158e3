/**
 * Attempts are counted, so that a message which kills its consumers ends: of those that its consumers are given each has a
 * fence of its own and a greater number than the one before by fences, and none a greater one than there may be. A dead letter
 * that is replayed begins anew.
 */

import { tokenOf } from "../../../../client/work/queue/layout.ts";
import { livesUnder } from "../../recipes/key-lifetimes.ts";
import type { WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { grouped } from "../recipes/describe.ts";
import { givenText } from "./describe.ts";

const NAME = "attempts are counted";
const DEAD = /^queue\/[^/]+\/\/x\//;

export const attempts: WorkChecker = {
  name: NAME,
  source: "client/work/queue/claimer.ts; Amazon SQS, maxReceiveCount",
  check({ given, attempts: most }, truth) {
    const deaths = grouped(
      livesUnder(truth, "queue/").filter(({ key }) => DEAD.test(key)),
      ({ key }) => tokenOf(key),
    );
    for (const [token, ofMessage] of grouped(given, (one) => one.token)) {
      const inOrder = [...ofMessage].sort((a, b) => a.fence - b.fence || a.index - b.index);
      for (const [at, one] of inOrder.entries()) {
        if (one.attempt > most)
          return violation(NAME, `${givenText(one)} is one too many: it may be begun ${most} times`);
        const before = inOrder[at - 1];
        if (before === undefined) continue;
        if (one.fence === before.fence) {
          return violation(NAME, `${givenText(one)} has no greater fence than ${givenText(before)}`);
        }
        if (one.attempt > before.attempt) continue;
        const wasDead = deaths
          .get(token)
          ?.some(({ created: { moment } }) => moment.order > before.at.order && moment.order < one.at.order);
        if (wasDead !== true)
          return violation(NAME, `${givenText(one)} has no greater number than ${givenText(before)}`);
      }
    }
    return null;
  },
};
