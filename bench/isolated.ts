/**
 * Measures `quorate/isolated`: empty tasks against BullMQ's sandboxed processors, and CPU-bound tasks against one process.
 * Each run works off a stored backlog with warm children. Both stores run in their own process, and sync every write.
 *
 *   npm run bench -- isolated [--check] [--rounds 3] [--tasks 3000] [--cpu-tasks 60]
 */
import { availableParallelism, loadavg } from "node:os";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { connect, type RunningTask } from "../src/index.ts";
import { isolated } from "../src/integrations/isolated/index.ts";
import { DURABLE, REDIS, RedisServer } from "../test/backends/redis/server.ts";
import { missing } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import job from "./isolated/job.ts";
import { median } from "./median.ts";
import { startMember } from "./steps/stores.ts";
import { formatNumber, table } from "./table.ts";

const JOB = fileURLToPath(new URL("./isolated/job.ts", import.meta.url));
const CPU_ROUNDS = 25_000_000;

interface Subject extends AsyncDisposable {
  readonly worker: { on(event: "completed" | "failed", listener: () => void): unknown };
  readonly queue: { pause(): Promise<unknown>; resume(): Promise<unknown> };
  submit(jobs: readonly { readonly name: string; readonly data: number }[]): Promise<unknown>;
}

const { values } = parseArgs({
  options: {
    check: { type: "boolean", default: false },
    rounds: { type: "string", default: "3" },
    tasks: { type: "string", default: "3000" },
    "cpu-tasks": { type: "string", default: "60" },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const tasks = parseIntegerOption("tasks", values.tasks);
const cpuTasks = parseIntegerOption("cpu-tasks", values["cpu-tasks"]);
const missingProgram = missing(REDIS);
if (missingProgram) exitWithUsageError(missingProgram);
const bullPackage = "bullmq";
const bull = await import(bullPackage).catch(() => exitWithUsageError("bullmq is missing: npm ci --prefix bench"));

console.log(`${availableParallelism()} cores, load average ${loadavg()[0]?.toFixed(1)}, Node ${process.version}`);
await using redis = await RedisServer.start({ config: [...DURABLE] });
await using member = await startMember();
await using q = await connect(member.address);
let queues = 0;

function quorate(handler: (input: { data: number }, task: RunningTask) => unknown, concurrency: number): Subject {
  const queue = q.tasks.define(`bench-${++queues}`, handler);
  const worker = queue.start({ concurrency });
  return {
    worker,
    queue,
    submit: (jobs) => queue.submitAll(jobs.map((input) => ({ input }))),
    [Symbol.asyncDispose]: () => worker.drain(),
  };
}

function sandboxed(concurrency: number): Subject {
  const connection = { host: "127.0.0.1", port: redis.port };
  const queue = new bull.Queue(`bench-${++queues}`, { connection });
  const worker = new bull.Worker(queue.name, JOB, { connection, concurrency });
  const close = async (): Promise<void> => {
    await Promise.all([worker.close(), queue.close()]);
  };
  return { worker, queue, submit: (jobs) => queue.addBulk(jobs), [Symbol.asyncDispose]: close };
}

/** Returns a function that measures one run, in tasks per second. */
function meter(subject: Subject, count: number, data: number): () => Promise<number> {
  let done = Promise.withResolvers<void>();
  let completed = 0;
  subject.worker.on("completed", () => ++completed % count === 0 && done.resolve());
  subject.worker.on("failed", () => done.reject(new Error("a job failed")));
  return async () => {
    done = Promise.withResolvers();
    await subject.queue.pause();
    await subject.submit(Array.from({ length: count }, () => ({ name: "job", data })));
    const started = performance.now();
    await Promise.all([subject.queue.resume(), done.promise]);
    return (1_000 * count) / (performance.now() - started);
  };
}

const empty = { name: "empty", count: tasks, data: 0, against: "BullMQ sandboxed", other: sandboxed, target: 1 };
const inProcess = (concurrency: number): Subject => quorate(job, concurrency);
const cpu = {
  name: "CPU-bound",
  count: cpuTasks,
  data: CPU_ROUNDS,
  against: "one process",
  other: inProcess,
  target: 1.7,
};
const rows = [["tasks", "concurrency", "isolated/s", "against", "other/s", "ratio", "target"]];
for (const [{ name, count, data, against, other, target }, concurrency] of [
  [empty, 2],
  [empty, 8],
  [cpu, 2],
] as const) {
  await using handler = isolated<typeof job>(JOB);
  await using first = quorate(handler, concurrency);
  await using second = other(concurrency);
  const runs = [first, second].map((subject) => ({ measure: meter(subject, count, data), rates: [] as number[] }));
  // The subjects alternate, and the first run of each is discarded.
  for (let round = 0; round <= rounds; round++) for (const { measure, rates } of runs) rates.push(await measure());
  const [ours = 0, theirs = 0] = runs.map(({ rates }) => median(rates.slice(1)));
  const isMet = ours / theirs >= target;
  const verdict = `${target}: ${isMet ? "met" : "missed"}`;
  rows.push([
    name,
    String(concurrency),
    formatNumber(ours),
    against,
    formatNumber(theirs),
    (ours / theirs).toFixed(2),
    verdict,
  ]);
  if (values.check && !isMet) process.exitCode = 1;
}
console.log(table(rows));
