import type * as library from "../../src/index.ts";
import type { Subject, Work } from "./subject.ts";

type Endpoints = string | readonly string[];

/** For machines that do much else. */
const PATIENT = { connectTimeoutMs: 60_000 };

/** Our queues. */
export function queueSubject(name: string, endpoint: Endpoints, { connect, json }: typeof library): Subject {
  const codec = json<Work>();
  return {
    name,
    sender: async (queue) => {
      const q = await connect(endpoint, PATIENT);
      const messages = q.queue(queue, { codec });
      return {
        send: async (work) => void (await messages.send(work)),
        sendAll: async (works) => void (await messages.sendAll(works)),
        close: () => q.close(),
      };
    },
    worker: async (queue, concurrency, handle) => {
      const q = await connect(endpoint, PATIENT);
      const worker = q.queue(queue, { codec }).process(({ value }) => handle(value), { concurrency });
      return { close: () => drained(worker, q) };
    },
  };
}

async function drained(worker: { drain(): Promise<void> }, q: library.Quorate): Promise<void> {
  await worker.drain();
  await q.close();
}

/** Our tasks: each leaves a record of its result. */
export function taskSubject(name: string, endpoint: Endpoints, { connect }: typeof library): Subject {
  return {
    name,
    sender: async (queue) => {
      const q = await connect(endpoint, PATIENT);
      const type = q.tasks.type<Work, null>(queue);
      return {
        send: async (work) => void (await type.submit(work)),
        sendAll: async (works) => void (await Promise.all(works.map((work) => type.submit(work)))),
        close: () => q.close(),
      };
    },
    worker: async (queue, concurrency, handle) => {
      const q = await connect(endpoint, PATIENT);
      const type = q.tasks.type<Work, null>(queue);
      const worker = type.work(
        async (work) => {
          await handle(work);
          return null;
        },
        { concurrency },
      );
      return { close: () => drained(worker, q) };
    },
  };
}
