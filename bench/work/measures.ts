/** What is measured of a subject: each on a queue of its own, with messages that count up. */

import { setTimeout as delay } from "node:timers/promises";
import { sample } from "../sample.ts";
import { type Sender, type Subject, TEXT, type Work, type Worker } from "./subject.ts";

/** A rate, or times; what is not measured is null. */
export interface Sample {
  readonly perSecond: number | null;
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

export interface Measure {
  readonly name: string;
  /** @param messages how many; measures of single ones take fewer */
  run(subject: Subject, messages: number): Promise<Sample>;
}

/** Sent before it counts. */
const WARM_UP = 200;
/** In one call of `sendAll`. */
const BATCH = 100;
const PAUSE_MS = 10;
const SINGLE_SHARE = 20;

let queues = 0;

async function withQueue(subject: Subject, run: (queue: string, sender: Sender) => Promise<Sample>): Promise<Sample> {
  queues += 1;
  const queue = `bench/${process.pid}/${queues}`;
  const sender = await subject.sender(queue);
  try {
    return await run(queue, sender);
  } finally {
    await sender.close();
  }
}

function works(count: number): readonly Work[] {
  return Array.from({ length: count }, (_, n) => ({ n, text: TEXT }));
}

/** @param senders number of concurrent senders of single messages */
function enqueue(senders: number): Measure {
  return {
    name: senders === 1 ? "enqueue, one after the other" : `enqueue, ${senders} at once`,
    run: (subject, messages) =>
      withQueue(subject, async (_queue, sender) => {
        for (const work of works(Math.min(WARM_UP, messages))) await sender.send(work);
        const left = [...works(senders === 1 ? Math.ceil(messages / SINGLE_SHARE) : messages)];
        const times: number[] = [];
        const began = performance.now();
        await Promise.all(
          Array.from({ length: senders }, async () => {
            for (let work = left.pop(); work !== undefined; work = left.pop()) {
              const sent = performance.now();
              await sender.send(work);
              times.push(performance.now() - sent);
            }
          }),
        );
        return sample(times, performance.now() - began);
      }),
  };
}

const enqueueInBatches: Measure = {
  name: `enqueue, ${BATCH} in a call`,
  run: (subject, messages) =>
    withQueue(subject, async (_queue, sender) => {
      await sender.sendAll(works(WARM_UP));
      const began = performance.now();
      await sendInBatches(sender, messages);
      return { perSecond: (1_000 * messages) / (performance.now() - began), p50Ms: null, p99Ms: null };
    }),
};

/** Drains a backlog. The time runs from `onStart`, before the workers start, until all messages are acknowledged. */
export function processing(workers: number, concurrency: number, onStart?: () => void): Measure {
  const each = workers === 1 ? `${concurrency} at a time` : `${concurrency} each`;
  return {
    name: `process, ${workers} ${workers === 1 ? "worker" : "workers"}, ${each}`,
    run: (subject, messages) =>
      withQueue(subject, async (queue, sender) => {
        const total = concurrency === 1 ? Math.ceil((4 * messages) / SINGLE_SHARE) : messages;
        await sendInBatches(sender, total);
        const seen = new Set<number>();
        const { promise: done, resolve } = Promise.withResolvers<void>();
        const handle = async ({ n }: Work): Promise<void> => {
          seen.add(n);
          if (seen.size === total) resolve();
        };
        onStart?.();
        const began = performance.now();
        const started: Worker[] = await Promise.all(
          Array.from({ length: workers }, () => subject.worker(queue, concurrency, handle)),
        );
        await done;
        await Promise.all(started.map((worker) => worker.close()));
        const tookMs = performance.now() - began;
        return { perSecond: (1_000 * total) / tookMs, p50Ms: null, p99Ms: null };
      }),
  };
}

/** From the call of `send` until its handler begins, with a worker that idles. */
export const latency: Measure = {
  name: "submit to start",
  run: (subject, messages) =>
    withQueue(subject, async (queue, sender) => {
      let began = Promise.withResolvers<number>();
      const worker = await subject.worker(queue, 4, async () => began.resolve(performance.now()));
      const times: number[] = [];
      const rounds = Math.max(60, Math.ceil(messages / SINGLE_SHARE));
      for (const work of works(rounds)) {
        began = Promise.withResolvers<number>();
        const sent = performance.now();
        const sending = sender.send(work);
        const started = await began.promise;
        await sending;
        if (work.n >= 20) times.push(started - sent);
        await delay(PAUSE_MS);
      }
      await worker.close();
      return { ...sample(times, 0), perSecond: null };
    }),
};

async function sendInBatches(sender: Sender, count: number): Promise<void> {
  const all = works(count);
  for (let at = 0; at < all.length; at += BATCH) await sender.sendAll(all.slice(at, at + BATCH));
}

export const measures: readonly Measure[] = [
  enqueue(1),
  enqueue(64),
  enqueueInBatches,
  processing(1, 1),
  processing(1, 32),
  processing(4, 32),
  latency,
];
