/** The workloads of the queue benchmark. Each run uses a new queue and sequentially numbered messages. */

import { setTimeout as delay } from "node:timers/promises";
import { sample } from "../sample.ts";
import { type Payload, type Sender, type Subject, TEXT, type Worker } from "./subject.ts";

/** Throughput and latency. Fields that the workload does not measure are null. */
export interface Sample {
  readonly perSecond: number | null;
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

export interface Workload {
  readonly name: string;
  /** @param messages the number of messages; workloads that handle one message at a time use a fraction of it */
  run(subject: Subject, messages: number): Promise<Sample>;
}

/** The number of untimed warm-up messages. */
const WARM_UP = 200;
/** The number of messages per `sendAll` call. */
const BATCH = 100;
const PAUSE_MS = 10;
const SEQUENTIAL_DIVISOR = 20;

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

function createPayloads(count: number): readonly Payload[] {
  return Array.from({ length: count }, (_, n) => ({ n, text: TEXT }));
}

/**
 * Creates a workload that sends one message per call.
 * @param senders the number of concurrent send loops, which share one connection
 */
function enqueue(senders: number): Workload {
  return {
    name: senders === 1 ? "enqueue, one after the other" : `enqueue, ${senders} at once`,
    run: (subject, messages) =>
      withQueue(subject, async (_queue, sender) => {
        for (const work of createPayloads(Math.min(WARM_UP, messages))) await sender.send(work);
        const left = [...createPayloads(senders === 1 ? Math.ceil(messages / SEQUENTIAL_DIVISOR) : messages)];
        const times: number[] = [];
        const startedAt = performance.now();
        await Promise.all(
          Array.from({ length: senders }, async () => {
            for (let work = left.pop(); work !== undefined; work = left.pop()) {
              const sent = performance.now();
              await sender.send(work);
              times.push(performance.now() - sent);
            }
          }),
        );
        return sample(times, performance.now() - startedAt);
      }),
  };
}

const enqueueInBatches: Workload = {
  name: `enqueue, ${BATCH} in a call`,
  run: (subject, messages) =>
    withQueue(subject, async (_queue, sender) => {
      await sender.sendAll(createPayloads(WARM_UP));
      const startedAt = performance.now();
      await sendInBatches(sender, messages);
      return { perSecond: (1_000 * messages) / (performance.now() - startedAt), p50Ms: null, p99Ms: null };
    }),
};

/**
 * Creates a workload that drains a backlog. Timing starts when `onStart` is called, just before the workers start, and
 * ends when they have handled every message and closed.
 */
export function processing(workers: number, concurrency: number, onStart?: () => void): Workload {
  const each = workers === 1 ? `${concurrency} at a time` : `${concurrency} each`;
  return {
    name: `process, ${workers} ${workers === 1 ? "worker" : "workers"}, ${each}`,
    run: (subject, messages) =>
      withQueue(subject, async (queue, sender) => {
        const total = concurrency === 1 ? Math.ceil((4 * messages) / SEQUENTIAL_DIVISOR) : messages;
        await sendInBatches(sender, total);
        const seen = new Set<number>();
        const { promise: done, resolve } = Promise.withResolvers<void>();
        const handle = async ({ n }: Payload): Promise<void> => {
          seen.add(n);
          if (seen.size === total) resolve();
        };
        onStart?.();
        const startedAt = performance.now();
        const started: Worker[] = await Promise.all(
          Array.from({ length: workers }, () => subject.worker(queue, concurrency, handle)),
        );
        await done;
        await Promise.all(started.map((worker) => worker.close()));
        const tookMs = performance.now() - startedAt;
        return { perSecond: (1_000 * total) / tookMs, p50Ms: null, p99Ms: null };
      }),
  };
}

/** Measures the time from calling `send` until an idle worker starts the handler. */
export const latency: Workload = {
  name: "submit to start",
  run: (subject, messages) =>
    withQueue(subject, async (queue, sender) => {
      let handlerStart = Promise.withResolvers<number>();
      const worker = await subject.worker(queue, 4, async () => handlerStart.resolve(performance.now()));
      const times: number[] = [];
      const rounds = Math.max(60, Math.ceil(messages / SEQUENTIAL_DIVISOR));
      for (const work of createPayloads(rounds)) {
        handlerStart = Promise.withResolvers<number>();
        const sent = performance.now();
        const sending = sender.send(work);
        const started = await handlerStart.promise;
        await sending;
        if (work.n >= 20) times.push(started - sent);
        await delay(PAUSE_MS);
      }
      await worker.close();
      return { ...sample(times, 0), perSecond: null };
    }),
};

async function sendInBatches(sender: Sender, count: number): Promise<void> {
  const all = createPayloads(count);
  for (let at = 0; at < all.length; at += BATCH) await sender.sendAll(all.slice(at, at + BATCH));
}

export const workloads: readonly Workload[] = [
  enqueue(1),
  enqueue(64),
  enqueueInBatches,
  processing(1, 1),
  processing(1, 32),
  processing(4, 32),
  latency,
];
