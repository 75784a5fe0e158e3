/**
 * Checks that attempts are counted, so that a message that crashes its consumers is eventually dead-lettered. Each
 * delivery of a message has a distinct fencing token. In token order, the attempt numbers increase and never exceed the
 * limit. Replaying a dead letter resets the count. The one exception is a first claim that only marked the message as
 * prefetched: its run is not counted if the consumer loses the message before it can record anything.
 */

import { PREFETCHED } from "../../../../work/queue/store/attempt-count.ts";
import { messageIdOf } from "../../../../work/storage/layout.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import type { WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { groupBy } from "../recipes/describe.ts";
import { deliveryText } from "./describe.ts";
import { putsUnder } from "./library-writes.ts";

const NAME = "attempts are counted";
const COUNT = /^queue\/[^/]+\/\/a\//;
const DEAD = /^queue\/[^/]+\/\/x\//;

export const attempts: WorkChecker = {
  name: NAME,
  source: "work/queue/store/attempt-count.ts; Amazon SQS, maxReceiveCount",
  check({ deliveries: given, attempts: maxAttempts }, reference) {
    const deadLetters = groupBy(
      lifetimesUnder(reference, "queue/").filter(({ key }) => DEAD.test(key)),
      ({ key }) => messageIdOf(key),
    );
    const countWrites = groupBy(
      putsUnder(reference, "queue/").filter(({ key }) => COUNT.test(key)),
      ({ key }) => messageIdOf(key),
    );
    for (const [token, deliveries] of groupBy(given, (delivery) => delivery.token)) {
      const inOrder = [...deliveries].sort((a, b) => a.fence - b.fence || a.index - b.index);
      for (const [at, delivery] of inOrder.entries()) {
        if (delivery.attempt > maxAttempts)
          return violation(NAME, `${deliveryText(delivery)} exceeds the limit of ${maxAttempts} attempts`);
        if (countWrites.get(token)?.some(({ revision }) => revision <= delivery.fence) !== true) {
          return violation(NAME, `${deliveryText(delivery)} was neither counted nor marked, so a crash would hide it`);
        }
        const before = inOrder[at - 1];
        if (before === undefined) continue;
        if (delivery.fence === before.fence) {
          return violation(NAME, `${deliveryText(delivery)} has the same fencing token as ${deliveryText(before)}`);
        }
        if (delivery.attempt > before.attempt) continue;
        const wasOnlyMarked =
          countWrites.get(token)?.find(({ revision }) => revision === before.fence)?.value === PREFETCHED;
        const wasRetried = before.action === "retry" && before.outcome === "acknowledged";
        if (wasOnlyMarked && !wasRetried) continue;
        const wasDead = deadLetters
          .get(token)
          ?.some(
            ({ created: { timestamp } }) => timestamp.order > before.at.order && timestamp.order < delivery.at.order,
          );
        if (wasDead !== true)
          return violation(NAME, `${deliveryText(delivery)} has no higher attempt number than ${deliveryText(before)}`);
      }
    }
    return null;
  },
};
