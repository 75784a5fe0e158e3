import type { Payload, Subject } from "./subject.ts";

/** The part of the `bullmq` package's API that the benchmark uses. */
interface BullMq {
  readonly Queue: new (name: string, options: Options) => BullQueue;
  readonly Worker: new (
    name: string,
    handle: (job: { readonly data: Payload }) => Promise<void>,
    options: Options & { readonly concurrency: number },
  ) => BullWorker;
}

interface Options {
  readonly connection: { readonly host: string; readonly port: number };
  readonly defaultJobOptions?: { readonly removeOnComplete: boolean };
}

interface BullQueue {
  add(name: string, data: Payload): Promise<unknown>;
  addBulk(jobs: readonly { readonly name: string; readonly data: Payload }[]): Promise<unknown>;
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}

interface BullWorker {
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
  on(event: "error", handle: (error: Error) => void): void;
}

/**
 * Creates the subject that uses BullMQ with one Redis server.
 * @param keepResults whether completed jobs are retained, like tasks, or removed, like messages
 */
export async function bullSubject(port: number, keepResults: boolean): Promise<Subject> {
  const { Queue, Worker } = await bullMq();
  const options = { connection: { host: "127.0.0.1", port }, defaultJobOptions: { removeOnComplete: !keepResults } };
  return {
    sender: async (queue) => {
      const jobs = new Queue(queue, options);
      await jobs.waitUntilReady();
      return {
        send: async (work) => {
          await jobs.add("job", work);
        },
        sendAll: async (payloads) => {
          await jobs.addBulk(payloads.map((data) => ({ name: "job", data })));
        },
        close: () => jobs.close(),
      };
    },
    worker: async (queue, concurrency, handle) => {
      const worker = new Worker(queue, ({ data }) => handle(data), { ...options, concurrency });
      // BullMQ emits an error if a worker is closed while it waits for a job.
      worker.on("error", () => undefined);
      await worker.waitUntilReady();
      return { close: () => worker.close() };
    },
  };
}

async function bullMq(): Promise<BullMq> {
  try {
    const name = "bullmq";
    return (await import(name)) as BullMq;
  } catch (error) {
    throw new Error("bullmq is missing: npm ci --prefix bench", { cause: error });
  }
}
