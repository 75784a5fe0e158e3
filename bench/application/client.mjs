// One process of the application. It runs in a project that has the libraries, and loads only the one that it measures.
import { setTimeout as sleep } from "node:timers/promises";

const DAY_MS = 86_400_000;
const concurrency = 5;
const [library, url, types] = process.argv.slice(2);
const names = Array.from({ length: Number(types) }, (_, n) => `type-${n}`);
const byName = (create) => Object.fromEntries(names.map((name) => [name, create(name)]));

function handle({ at }) {
  process.send({ waitMs: Date.now() - at });
  return sleep(100 + 300 * Math.random());
}

async function quorate() {
  const { connect } = await import(library);
  const q = await connect(url);
  (await import("quorate/monitoring")).createMonitor(q);
  const tasks = byName((name) => q.tasks.type(name));
  let workers = [];
  return {
    work: () => (workers = names.map((name) => tasks[name].work(handle, { concurrency }))),
    submit: (name, input) => tasks[name].submit(input),
    delay: (name, length) => tasks[name].submitAll(Array.from({ length }, () => ({ input: {}, delayMs: DAY_MS }))),
    stop: () => Promise.all(workers.map((worker) => worker.drain())).then(() => q.close()),
  };
}

async function bullmq() {
  const [{ Queue, Worker }, { Redis }] = [await import(library), await import("ioredis")];
  const connection = new Redis(url, { maxRetriesPerRequest: null }).setMaxListeners(0);
  const queues = byName((name) => new Queue(name, { connection }));
  let workers = [];
  return {
    work: () =>
      (workers = names.map((name) => new Worker(name, (job) => handle(job.data), { connection, concurrency }))),
    submit: (name, input) => queues[name].add("job", input),
    delay: (name, length) =>
      queues[name].addBulk(Array.from({ length }, () => ({ name: "job", data: {}, opts: { delay: DAY_MS } }))),
    stop: () => Promise.all(workers.map((worker) => worker.close())),
  };
}

async function graphile() {
  const { run, makeWorkerUtils, Logger } = await import(library);
  const options = {
    connectionString: url,
    maxPoolSize: 4,
    noHandleSignals: true,
    logger: new Logger(() => () => undefined),
  };
  const utils = await makeWorkerUtils({ ...options });
  let runner;
  return {
    work: async () => (runner = await run({ ...options, concurrency: 10, taskList: byName(() => handle) })),
    submit: (name, input) => utils.addJob(name, input),
    delay: (identifier, length) =>
      utils.addJobs(Array.from({ length }, () => ({ identifier, payload: {}, runAt: new Date(Date.now() + DAY_MS) }))),
    stop: () => runner.stop(),
  };
}

const client = await ({ bullmq, "graphile-worker": graphile }[library] ?? quorate)();

/** An error ends the process, and so the benchmark. */
async function serve([id, method, ...args]) {
  await client[method](...args);
  process.send({ id });
}

process.on("disconnect", () => process.exit()).on("message", (message) => void serve(message));
process.send({});
