/** The workloads of the PostgreSQL benchmark, and their targets. All clients run in this process. */
import { setTimeout as delay } from "node:timers/promises";
import { median } from "../median.ts";
import { BATCH_SIZE, HIGH_CONCURRENCY, type Payload, TEXT } from "../work/subject.ts";
import type { Database } from "./database.ts";
import {
  bullMq,
  type Client,
  fiveAttempts,
  graphileBatched,
  graphileWorker,
  oneAttempt,
  pgBoss,
  quorateBatched,
  type Subject,
  sharedStarts,
} from "./subjects.ts";

export const WORKERS = 4;
export const CONCURRENCY = 32;
const SUBMITTERS = 16;
const BULK_SIZE = 1_000;
const WARM_UP_SUBMITS = 20;
const PAUSE_MS = 10;

export interface Run {
  /** In the workload's unit. */
  readonly value: number;
  /** CPU time per task. */
  readonly clientUs: number;
  readonly serverUs: number;
}

export interface Workload {
  readonly id: string;
  readonly title: string;
  readonly unit: "tasks/s" | "ms";
  /** The configuration of Quorate, if it is not the default. */
  readonly subject?: Subject;
  /** Peers that are compared without a target. */
  readonly otherPeers?: readonly Subject[];
  /** For each peer, the bound on Quorate's value divided by the peer's: a minimum for rates, a maximum for times. */
  readonly targets: ReadonlyMap<Subject, number>;
  /** @param connect returns a client that is closed after the run */
  run(connect: () => Promise<Client>, database: Database, tasks: number): Promise<Run>;
}

export async function submitBacklog(client: Client, tasks: number): Promise<void> {
  for (let first = 0; first < tasks; first += BULK_SIZE) {
    const length = Math.min(BULK_SIZE, tasks - first);
    await client.submitAll(Array.from({ length }, (_, at) => ({ n: first + at, text: TEXT })));
  }
}

/** Measures the rate and the CPU time of `work`, which handles this many tasks. */
export async function measure(database: Database, tasks: number, work: () => Promise<unknown>): Promise<Run> {
  const serverMs = database.serverCpuMs();
  const [client, startedAt] = [process.cpuUsage(), performance.now()];
  await work();
  const [{ user, system }, tookMs] = [process.cpuUsage(client), performance.now() - startedAt];
  const serverUs = (1_000 * (database.serverCpuMs() - serverMs)) / tasks;
  return { value: (1_000 * tasks) / tookMs, clientUs: (user + system) / tasks, serverUs };
}

async function connectAll(connect: () => Promise<Client>, count: number): Promise<readonly Client[]> {
  const clients: Client[] = [];
  while (clients.length < count) clients.push(await connect());
  return clients;
}

/** Drains a backlog. Timing starts before the workers do, and ends when the last completion is stored. */
function processing(handlerMs: number, concurrency: number = CONCURRENCY): Workload["run"] {
  return async (connect, database, tasks) => {
    const submitter = await connect();
    await submitBacklog(submitter, tasks);
    await database.sql("ANALYZE");
    const workers = await connectAll(connect, WORKERS);
    const handled = new Set<number>();
    const { promise: allHandled, resolve } = Promise.withResolvers<void>();
    const handle = async ({ n }: Payload): Promise<void> => {
      if (handlerMs > 0) await delay(handlerMs);
      if (handled.add(n).size === tasks) resolve();
    };
    return await measure(database, tasks, async () => {
      await Promise.all([...workers.map((worker) => worker.work(concurrency, handle)), allHandled]);
      while (!(await submitter.isDrained(database.sql))) await delay(PAUSE_MS);
    });
  };
}

/** Each client waits for one submission before it starts the next. */
const singleSubmits: Workload["run"] = async (connect, database, tasks) => {
  const clients = await connectAll(connect, SUBMITTERS);
  const submitEach = (count: number): Promise<unknown> =>
    Promise.all(
      clients.map(async (client) => {
        for (let n = 0; n < count; n++) await client.submit({ n, text: TEXT });
      }),
    );
  await submitEach(WARM_UP_SUBMITS);
  const each = Math.ceil(tasks / 2 / SUBMITTERS);
  return await measure(database, each * SUBMITTERS, () => submitEach(each));
};

const bulkSubmits: Workload["run"] = async (connect, database, tasks) => {
  const client = await connect();
  await submitBacklog(client, BULK_SIZE);
  return await measure(database, tasks, () => submitBacklog(client, tasks));
};

/** The median time from calling `submit` until an idle worker of another client starts the handler. */
const latency: Workload["run"] = async (connect, database, tasks) => {
  const [submitter, worker] = [await connect(), await connect()];
  let start = Promise.withResolvers<number>();
  await worker.work(4, async () => start.resolve(performance.now()));
  const sample = async (count: number): Promise<number> => {
    const times: number[] = [];
    for (let n = 0; n < count; n++) {
      start = Promise.withResolvers<number>();
      const sentAt = performance.now();
      const [startedAt] = await Promise.all([start.promise, submitter.submit({ n, text: TEXT })]);
      times.push(startedAt - sentAt);
      await delay(PAUSE_MS);
    }
    return median(times);
  };
  await sample(WARM_UP_SUBMITS);
  const count = Math.ceil(tasks / 50);
  let value = 0;
  return { ...(await measure(database, count, async () => (value = await sample(count)))), value };
};

export const workloads: readonly Workload[] = [
  {
    id: "process",
    title: `processing, empty handlers, ${WORKERS} workers of ${CONCURRENCY}`,
    unit: "tasks/s",
    targets: new Map([
      [bullMq, 3],
      [graphileWorker, 2],
      [pgBoss, 0.25],
    ]),
    otherPeers: [graphileBatched],
    run: processing(0),
  },
  {
    id: "process-200",
    title: `processing, empty handlers, ${WORKERS} workers of ${HIGH_CONCURRENCY}`,
    unit: "tasks/s",
    targets: new Map(),
    otherPeers: [bullMq],
    run: processing(0, HIGH_CONCURRENCY),
  },
  {
    id: "batch",
    title: `processing, ${WORKERS} workers with batches of ${BATCH_SIZE}`,
    unit: "tasks/s",
    subject: quorateBatched,
    targets: new Map([
      [pgBoss, 0.2],
      [graphileBatched, 0.12],
    ]),
    run: processing(0),
  },
  {
    id: "one-attempt",
    title: `attempts: 1, ${WORKERS} workers of ${CONCURRENCY}`,
    unit: "tasks/s",
    subject: oneAttempt,
    targets: new Map([[fiveAttempts, 0.1]]),
    run: processing(0),
  },
  {
    id: "shared-starts",
    title: `attempts: 1 with sharedStarts, ${WORKERS} workers of ${CONCURRENCY}`,
    unit: "tasks/s",
    subject: sharedStarts,
    targets: new Map([[fiveAttempts, 0.6]]),
    run: processing(0),
  },
  {
    id: "process-5ms",
    title: `processing, 5 ms handlers, ${WORKERS} workers of ${CONCURRENCY}`,
    unit: "tasks/s",
    targets: new Map([
      [bullMq, 1],
      [graphileWorker, 1],
    ]),
    otherPeers: [graphileBatched],
    run: processing(5),
  },
  {
    id: "submit",
    title: `single submits from ${SUBMITTERS} clients`,
    unit: "tasks/s",
    targets: new Map([[pgBoss, 0.65]]),
    run: singleSubmits,
  },
  {
    id: "submit-all",
    title: `bulk submits of ${BULK_SIZE} from one client`,
    unit: "tasks/s",
    targets: new Map([[pgBoss, 0.55]]),
    otherPeers: [graphileWorker],
    run: bulkSubmits,
  },
  {
    id: "latency",
    title: "latency from submit to start, median",
    unit: "ms",
    targets: new Map([[graphileWorker, 1.35]]),
    run: latency,
  },
];
