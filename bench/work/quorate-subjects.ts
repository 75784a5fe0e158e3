import type * as library from "../../src/index.ts";
import { BATCH_SIZE, type Payload, type Subject } from "./subject.ts";

type Endpoints = string | readonly string[];

/** A long connect timeout for heavily loaded machines. */
const CONNECT_OPTIONS = { connectTimeoutMs: 60_000 } as const;

/** Creates the subject for Quorate's queues. */
export function queueSubject(endpoint: Endpoints, { connect, json }: typeof library): Subject {
  const codec = json<Payload>();
  return {
    sender: async (queue) => {
      const q = await connect(endpoint, CONNECT_OPTIONS);
      const messages = q.queue(queue, { codec });
      return {
        send: async (work) => {
          await messages.send(work);
        },
        sendAll: async (payloads) => {
          await messages.sendAll(payloads);
        },
        close: () => q.close(),
      };
    },
    worker: async (queue, concurrency, handle) => {
      const q = await connect(endpoint, CONNECT_OPTIONS);
      const worker = q.queue(queue, { codec }).process(({ value }) => handle(value), { concurrency });
      return { close: () => drainAndClose(worker, q) };
    },
  };
}

async function drainAndClose(worker: { drain(): Promise<void> }, q: library.Quorate): Promise<void> {
  await worker.drain();
  await q.close();
}

export type StartWorker = (
  type: library.TaskType<Payload, void>,
  concurrency: number,
  handle: (payload: Payload) => Promise<void>,
) => { drain(): Promise<void> };

export const workSingly =
  (options: object = {}): StartWorker =>
  (type, concurrency, handle) =>
    type.work(handle, { concurrency, ...options });

/** Runs one whole batch at a time, whatever the concurrency. */
export const workInBatches: StartWorker = (type, _concurrency, handle) =>
  type.workBatch(
    async (tasks) => {
      await Promise.all(tasks.map(({ input }) => handle(input)));
    },
    {
      size: BATCH_SIZE,
      concurrency: 1,
    },
  );

/** Creates the subject for Quorate's tasks. Unlike a message, each task stores its result. */
export function taskSubject(
  endpoint: Endpoints,
  { connect }: typeof library,
  start: StartWorker = workSingly(),
): Subject {
  return {
    sender: async (queue) => {
      const q = await connect(endpoint, CONNECT_OPTIONS);
      const type = q.tasks.type<Payload, void>(queue);
      return {
        send: async (work) => {
          await type.submit(work);
        },
        sendAll: async (payloads) => {
          await type.submitAll(payloads.map((input) => ({ input })));
        },
        close: () => q.close(),
      };
    },
    worker: async (queue, concurrency, handle) => {
      const q = await connect(endpoint, CONNECT_OPTIONS);
      const worker = start(q.tasks.type<Payload, void>(queue), concurrency, handle);
      return { close: () => drainAndClose(worker, q) };
    },
  };
}
