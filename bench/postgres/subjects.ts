/** The job libraries that the PostgreSQL benchmark compares, behind one interface. */
import { connect } from "../../src/backends/postgres/index.ts";
import { type StartWorker, workInBatches, workSingly } from "../work/quorate-subjects.ts";
import { BATCH_SIZE, type Payload } from "../work/subject.ts";

export const QUEUE = "bench";
/** Long timeouts for heavily loaded machines. */
export const CONNECT_OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 60_000 } as const;

type Handler = (payload: Payload) => Promise<void>;

/** An instance of a library, with its own connections. */
export interface Client {
  submit(payload: Payload): Promise<unknown>;
  submitAll(payloads: readonly Payload[]): Promise<unknown>;
  work(concurrency: number, handle: Handler): Promise<unknown>;
  /** Whether the completion of every job is stored. */
  isDrained(sql: (text: string) => Promise<readonly unknown[]>): Promise<boolean>;
  close(): Promise<unknown>;
}

export interface Subject {
  readonly name: string;
  /** Connects, and creates the library's schema if it is missing. */
  connect(url: string): Promise<Client>;
}

function quorateWith(name: string, start: StartWorker, options: { attempts?: number } = {}): Subject {
  return {
    name,
    async connect(url) {
      const q = await connect(url, CONNECT_OPTIONS);
      const type = q.tasks.type<Payload, void>(QUEUE, options);
      return {
        submit: (payload) => type.submit(payload),
        submitAll: (payloads) => type.submitAll(payloads.map((input) => ({ input }))),
        work: async (concurrency, handle) => start(type, concurrency, handle),
        isDrained: async () => (await type.page({ state: "running", limit: 1 })).tasks.length === 0,
        close: () => q.close(),
      };
    },
  };
}

export const quorate: Subject = quorateWith("Quorate", workSingly());
export const quorateBatched: Subject = quorateWith("Quorate, batch handlers", workInBatches);
export const fiveAttempts: Subject = quorateWith("5 attempts", workSingly(), { attempts: 5 });
export const oneAttempt: Subject = quorateWith("1 attempt", workSingly(), { attempts: 1 });
export const sharedStarts: Subject = quorateWith("1 attempt, sharedStarts", workSingly({ sharedStarts: true }), {
  attempts: 1,
});

interface Closable {
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
  on(event: "error", listener: () => void): unknown;
}

interface BullMq {
  readonly createPostgresBackend: unknown;
  withBackend(backend: unknown): {
    readonly Queue: new (
      name: string,
      options: object,
    ) => Closable & {
      add(name: string, data: Payload): Promise<unknown>;
      addBulk(jobs: readonly object[]): Promise<unknown>;
      getActiveCount(): Promise<number>;
    };
    readonly Worker: new (name: string, handle: (job: { data: Payload }) => Promise<void>, options: object) => Closable;
  };
}

export const bullMq: Subject = {
  name: "BullMQ",
  async connect(connectionString) {
    const library = await load<BullMq>("bullmq");
    const { Queue, Worker } = library.withBackend(library.createPostgresBackend);
    const queue = new Queue(QUEUE, { connection: { connectionString, migrate: true } });
    await queue.waitUntilReady();
    let worker: Closable | undefined;
    return {
      submit: (payload) => queue.add("job", payload),
      submitAll: (payloads) => queue.addBulk(payloads.map((data) => ({ name: "job", data }))),
      work(concurrency, handle) {
        worker = new Worker(QUEUE, ({ data }) => handle(data), { connection: { connectionString }, concurrency });
        // BullMQ emits an error if a worker is closed while it waits for a job.
        worker.on("error", () => undefined);
        return worker.waitUntilReady();
      },
      isDrained: async () => (await queue.getActiveCount()) === 0,
      close: () => Promise.all([worker?.close(), queue.close()]),
    };
  },
};

interface Graphile {
  readonly Logger: new (factory: () => () => void) => unknown;
  run(options: object): Promise<{ stop(): Promise<void> }>;
  makeWorkerUtils(options: object): Promise<{
    migrate(): Promise<void>;
    addJob(name: string, payload: Payload): Promise<unknown>;
    addJobs(jobs: readonly object[]): Promise<unknown>;
    release(): Promise<void>;
  }>;
}

/** It deletes finished jobs, whereas the others keep them. */
export const graphileWith = (name: string, settings: object): Subject => ({
  name,
  async connect(connectionString) {
    const library = await load<Graphile>("graphile-worker");
    const options = { connectionString, logger: new library.Logger(() => () => undefined), noHandleSignals: true };
    const utils = await library.makeWorkerUtils(options);
    await utils.migrate();
    let runner: { stop(): Promise<void> } | undefined;
    return {
      submit: (payload) => utils.addJob(QUEUE, payload),
      submitAll: (payloads) => utils.addJobs(payloads.map((payload) => ({ identifier: QUEUE, payload }))),
      work: async (concurrency, handle) =>
        (runner = await library.run({
          ...options,
          preset: { worker: { concurrentJobs: concurrency, ...settings } },
          taskList: { [QUEUE]: handle },
        })),
      isDrained: async (sql) => (await sql("SELECT FROM graphile_worker.jobs LIMIT 1")).length === 0,
      close: () => Promise.all([runner?.stop(), utils.release()]),
    };
  },
});

/** Without batching, which is its default. */
export const graphileWorker: Subject = graphileWith("graphile-worker", {});
/** With the settings of https://worker.graphile.org/docs/performance. */
export const graphileBatched: Subject = graphileWith("graphile-worker, batched", {
  concurrentJobs: 24,
  maxPoolSize: 25,
  localQueue: { size: BATCH_SIZE },
  completeJobBatchDelay: 0,
  failJobBatchDelay: 0,
});

interface PgBoss {
  readonly PgBoss: new (
    url: string,
  ) => {
    on(event: "error", listener: (error: Error) => void): unknown;
    start(): Promise<unknown>;
    createQueue(name: string): Promise<unknown>;
    send(name: string, data: Payload): Promise<unknown>;
    insert(name: string, jobs: readonly object[]): Promise<unknown>;
    work(name: string, options: object, handle: (jobs: { data: Payload }[]) => Promise<void>): Promise<unknown>;
    stop(): Promise<void>;
  };
}

/** A worker runs a whole batch at once, whatever the concurrency, and fetches the next without a pause. */
export const pgBoss: Subject = {
  name: "pg-boss",
  async connect(url) {
    const boss = new (await load<PgBoss>("pg-boss")).PgBoss(url);
    boss.on("error", (error) => console.error(`pg-boss: ${error.message}`));
    await boss.start();
    await boss.createQueue(QUEUE);
    const options = { batchSize: BATCH_SIZE, burstWhenBatchFull: true, pollingIntervalSeconds: 0.5 };
    return {
      submit: (payload) => boss.send(QUEUE, payload),
      submitAll: (payloads) =>
        boss.insert(
          QUEUE,
          payloads.map((data) => ({ data })),
        ),
      work: (_concurrency, handle) =>
        boss.work(QUEUE, options, async (jobs) => {
          await Promise.all(jobs.map(({ data }) => handle(data)));
        }),
      isDrained: async (sql) => (await sql("SELECT FROM pgboss.job WHERE state < 'completed' LIMIT 1")).length === 0,
      close: () => boss.stop(),
    };
  },
};

export async function load<Library>(name: string): Promise<Library> {
  try {
    return (await import(name)) as Library;
  } catch (error) {
    throw new Error(`${name} is missing: npm ci --prefix bench`, { cause: error });
  }
}
