/** The queue and task workloads: three members against BullMQ. Producers and workers run in this process. */
import { setTimeout as delay } from "node:timers/promises";
import { sample } from "../sample.ts";
import { bullSubject } from "../work/bullmq-subject.ts";
import { queueSubject, taskSubject, workInBatches } from "../work/quorate-subjects.ts";
import { BATCH_SIZE, HIGH_CONCURRENCY, type Payload, type Sender, type Subject, TEXT } from "../work/subject.ts";
import { closedLoop, cpuMeter, type Processes, startQuorate, startRedis } from "./servers.ts";
import type { Run, Setup, Workload } from "./workload.ts";

/** Sizes the runs that have a fixed number of messages. */
const MESSAGES_PER_SECOND_OF_RUN = 8_000;
/** Members take a snapshot and compact about every 100,000 messages, so backlog runs are lengthened to include that. */
const BACKLOG_STRETCH = 4;
/** The number of messages per bulk call. */
const BATCH = 100;
/** The pause between the messages whose latency is measured. */
const PAUSE_MS = 10;

/** Tasks keep their results, and so do BullMQ's jobs when they are compared with tasks. */
type Feature = "queue" | "tasks" | "batches";

/** What a run works with. Each run has a new queue. */
interface Context {
  readonly subject: Subject;
  readonly servers: Processes;
  readonly queue: string;
  readonly sender: Sender;
  readonly seconds: number;
  readonly scale: number;
}

async function openSubject(feature: Feature, setup: Setup): Promise<[Subject, Processes]> {
  if (setup.isPeer) {
    const redis = await startRedis(setup);
    return [await bullSubject(redis.port, feature !== "queue"), [redis.process]];
  }
  const { endpoints, members } = await startQuorate(setup);
  if (feature === "batches") return [taskSubject(endpoints, setup.build.library, workInBatches), members];
  return [(feature === "tasks" ? taskSubject : queueSubject)(endpoints, setup.build.library), members];
}

function on(feature: Feature, measure: (context: Context) => Promise<Run>) {
  const open: Workload["open"] = async (setup) => {
    const [subject, servers] = await openSubject(feature, setup);
    let queues = 0;
    return async (seconds) => {
      const queue = `bench-${++queues}`;
      const sender = await subject.sender(queue);
      try {
        return await measure({ subject, servers, queue, sender, seconds, scale: setup.scale });
      } finally {
        await sender.close();
      }
    };
  };
  return { peer: "BullMQ", open } as const;
}

async function sendInBatches(sender: Sender, count: number): Promise<void> {
  for (let first = 0; first < count; first += BATCH) {
    const length = Math.min(BATCH, count - first);
    await sender.sendAll(Array.from({ length }, (_, index) => ({ n: first + index, text: TEXT })));
  }
}

/** Measures the rate of `count` operations that `work` performs. */
async function timed(servers: Processes, count: number, work: () => Promise<void>): Promise<Run> {
  const [cpuPer, startedAt] = [cpuMeter(servers), performance.now()];
  await work();
  return { value: (1_000 * count) / (performance.now() - startedAt), ...cpuPer(count) };
}

/** 32 callers share one client, and each sends one message per call. */
function submitSingly({ servers, sender, seconds }: Context): Promise<Run> {
  let n = 0;
  const callers = Array.from({ length: 32 }, () => () => sender.send({ n: n++, text: TEXT }));
  return closedLoop(servers, callers, seconds);
}

function submitInBulk({ servers, sender, seconds }: Context): Promise<Run> {
  const count = seconds * MESSAGES_PER_SECOND_OF_RUN;
  return timed(servers, count, () => sendInBatches(sender, count));
}

/** Times four workers with empty handlers, from their start until they have handled every message and closed. */
async function drainBacklog(
  { subject, servers, queue, sender, seconds, scale }: Context,
  concurrency = 32,
): Promise<Run> {
  const count = seconds * MESSAGES_PER_SECOND_OF_RUN;
  await sendInBatches(sender, count);
  const seen = new Set<number>();
  const done = Promise.withResolvers<void>();
  const handle = async ({ n }: Payload): Promise<void> => {
    if (seen.add(n).size === count) done.resolve();
  };
  return await timed(servers, count, async () => {
    const workers = await Promise.all(
      Array.from({ length: 4 * scale }, () => subject.worker(queue, concurrency, handle)),
    );
    await done.promise;
    await Promise.all(workers.map((worker) => worker.close()));
  });
}

/** Measures the time from sending a message until an idle worker starts the handler. */
async function timeToStart({ subject, queue, sender, seconds }: Context): Promise<Run> {
  const untimed = 20;
  let handlerStart = Promise.withResolvers<number>();
  const worker = await subject.worker(queue, 4, async () => handlerStart.resolve(performance.now()));
  const latencies: number[] = [];
  const end = performance.now() + 1_000 * seconds;
  for (let n = 0; latencies.length === 0 || performance.now() < end; n++) {
    handlerStart = Promise.withResolvers<number>();
    const sentAt = performance.now();
    const [startedAt] = await Promise.all([handlerStart.promise, sender.send({ n, text: TEXT })]);
    if (n >= untimed) latencies.push(startedAt - sentAt);
    await delay(PAUSE_MS);
  }
  await worker.close();
  const { p50Ms, p99Ms } = sample(latencies, 0);
  return { value: p50Ms, p99Ms };
}

const BACKLOG = { unit: "/s", scales: "workers", stretch: BACKLOG_STRETCH } as const;

export const queueWorkloads: readonly Workload[] = [
  { id: "submit", name: "Single submits, 32 callers", unit: "/s", target: 0.4, ...on("tasks", submitSingly) },
  { id: "submit-bulk", name: `Bulk submits of ${BATCH} tasks`, unit: "/s", ...on("tasks", submitInBulk) },
  { id: "queue", name: "Queue, 4 workers of 32", target: 0.8, ...BACKLOG, ...on("queue", drainBacklog) },
  { id: "tasks", name: "Tasks, 4 workers of 32", target: 0.6, ...BACKLOG, ...on("tasks", drainBacklog) },
  {
    id: "tasks-200",
    name: `Tasks, 4 workers of ${HIGH_CONCURRENCY}`,
    ...BACKLOG,
    ...on("tasks", (context) => drainBacklog(context, HIGH_CONCURRENCY)),
  },
  {
    id: "tasks-batch",
    name: `Tasks, 4 workers with batches of ${BATCH_SIZE}`,
    target: 0.5,
    ...BACKLOG,
    ...on("batches", drainBacklog),
  },
  { id: "latency-queue", name: "Submit to start, queue, p50", unit: "ms", target: 1.6, ...on("queue", timeToStart) },
  { id: "latency-tasks", name: "Submit to start, tasks, p50", unit: "ms", target: 1.8, ...on("tasks", timeToStart) },
];
