/**
 * Checks that resources are granted in FIFO order. When a client acquires a resource, no conflicting key with a lower
 * create revision may remain in the wait queue. This applies to all earlier waiters and not only the direct
 * predecessor, which may have left without ever acquiring the resource (etcd #16221). For a semaphore, the permits of
 * the earlier keys plus the client's own must not exceed the limit.
 */
import type { RecipeChecker } from "../../recipes/history.ts";
import { existedAt, type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { violation } from "../describe.ts";
import { holdingTable, holdingText } from "./describe.ts";

const NAME = "FIFO fairness";
/** Matches the permit count at the start of the value of a semaphore's waiter key. */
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
