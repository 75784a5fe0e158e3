/**
 * Nobody overtakes: who is let in has nobody before it in the line, by the revisions at which they came, who is there still
 * and stands in its way. Those before it held, gave up or died, all of them, and not only the one that it waited for: that
 * one may have left without ever having had its turn (etcd 16221). Of a semaphore: what they want, and what it wants
 * itself, is not more than there is.
 */
import type { RecipeChecker } from "../../recipes/history.ts";
import { existedAt, type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { violation } from "../describe.ts";
import { holdingTable, holdingText } from "./describe.ts";

const NAME = "FIFO fairness";
/** What the value of a key in a semaphore's line begins with. */
const PERMITS = /^[0-9]+/;

export const fairness: RecipeChecker = {
  name: NAME,
  source: "client/coordination/wait-queue.ts; etcd's concurrency.Mutex; etcd 16221",
  check({ holdings }, reference) {
    const waitQueues = new Map<string, KeyLifetime[]>();
    for (const holding of holdings) {
      const { waitQueue, fence, granted, weight } = holding;
      if (waitQueue === null) continue;
      const lifetimes = waitQueues.get(waitQueue.blocking) ?? lifetimesUnder(reference, waitQueue.blocking);
      waitQueues.set(waitQueue.blocking, lifetimes);
      const before = lifetimes.filter((lifetime) => lifetime.created.revision < fence && existedAt(lifetime, granted));
      if (before.length === 0) continue;
      if (waitQueue.permits !== null) {
        const wanted = before.reduce((sum, { first }) => sum + Number(PERMITS.exec(first)?.[0] ?? 0), weight);
        if (wanted <= waitQueue.permits) continue;
      }
      const details = before.map(
        ({ key, created, first }) => `ahead in the queue: ${key}, created at ${created.revision}: "${first}"`,
      );
      const sentence = `${holdingText(holding)} overtook earlier waiters`;
      return violation(NAME, sentence, [...holdingTable([holding]), ...details]);
    }
    return null;
  },
};
