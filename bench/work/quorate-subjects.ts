import type * as library from "../../src/index.ts";
import type { Payload, Subject } from "./subject.ts";

type Endpoints = string | readonly string[];

/** A long connect timeout, for heavily loaded machines. */
const CONNECT_OPTIONS = { connectTimeoutMs: 60_000 };

/** Creates the subject for Quorate's queues. */
export function queueSubject(endpoint: Endpoints, { connect, json }: typeof library): Subject {
  const codec = json<Payload>();
  return {
    sender: async (queue) => {
      const q = await connect(endpoint, CONNECT_OPTIONS);
      const messages = q.queue(queue, { codec });
      return {
        send: async (work) => void (await messages.send(work)),
        sendAll: async (payloads) => void (await messages.sendAll(payloads)),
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

/** Creates the subject for Quorate's tasks. Unlike a message, each task stores its result. */
export function taskSubject(endpoint: Endpoints, { connect }: typeof library): Subject {
  return {
    sender: async (queue) => {
      const q = await connect(endpoint, CONNECT_OPTIONS);
      const type = q.tasks.type<Payload, null>(queue);
      return {
        send: async (work) => void (await type.submit(work)),
        sendAll: async (payloads) => void (await type.submitAll(payloads.map((input) => ({ input })))),
        close: () => q.close(),
      };
    },
    worker: async (queue, concurrency, handle) => {
      const q = await connect(endpoint, CONNECT_OPTIONS);
      const type = q.tasks.type<Payload, null>(queue);
      const worker = type.work(
        async (work) => {
          await handle(work);
          return null;
        },
        { concurrency },
      );
      return { close: () => drainAndClose(worker, q) };
    },
  };
}
