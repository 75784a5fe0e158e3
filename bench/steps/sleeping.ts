/** Compares an idle worker process, and its store, with and without many sleeping tasks. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { build } from "esbuild";
import { formatNumber, table } from "../table.ts";
import { TEXT } from "../work/subject.ts";
import { connectTo } from "./connect.ts";
import type { Usage } from "./sleeping-worker.ts";
import type { StoreUnderTest } from "./stores.ts";

const TYPE = "sleeper";
const BULK_SIZE = 1_000;
const SETTLE_MS = 1_000;
const IDLE_MS = 5_000;
const MAX_MIB = 20;
/** Two measurements of the same idle worker can differ by this much, which is 0.2% of a core. */
const MAX_CPU_MS_PER_S = 2;
/** A bundle, because loading TypeScript sources would add memory that a user's process does not use. */
const WORKER = `${import.meta.dirname}/../node_modules/.cache/sleeping-worker.mjs`;

interface Worker extends AsyncDisposable {
  ask(request: "usage" | "collect"): Promise<Usage>;
}

type Memory = Pick<Usage, "rssMib" | "heapMib">;

interface Idle extends Memory {
  /** In ms of CPU time per second. */
  readonly cpu: number;
}

interface Measurement {
  readonly worker: Idle;
  /** The same worker at the same time, for a task type that never has tasks. */
  readonly control: Idle;
  readonly storeCpu: number;
}

/** Prints the results, and returns the targets that were missed. */
export async function measureSleeping(store: StoreUnderTest, tasks: number): Promise<string[]> {
  const entryPoints = [`${import.meta.dirname}/sleeping-worker.ts`];
  await build({ entryPoints, outfile: WORKER, bundle: true, platform: "node", format: "esm", packages: "external" });
  const empty = await measureIdle(store);
  const { suspender, summary } = await suspendAll(store, tasks);
  const { worker, control, storeCpu } = await measureIdle(store);
  const row = (name: string, { rssMib, heapMib }: Memory, ...cpu: number[]): string[] => [
    name,
    ...[rssMib, heapMib, ...cpu].map(formatNumber),
  ];
  const rows = [
    [`sleeping tasks on ${store.name}`, "RSS MiB", "heap MiB", "worker CPU ms/s", "store CPU ms/s"],
    row("none", control, control.cpu, empty.storeCpu),
    row(formatNumber(tasks), worker, worker.cpu, storeCpu),
    row("the worker that suspended them", suspender),
  ];
  const noise = formatNumber(Math.abs(empty.worker.cpu - empty.control.cpu));
  console.log(`\n${table(rows)}\nthe CPU time of two workers without tasks differed by ${noise} ms/s\n${summary}`);
  const limits = [
    ["a worker's RSS in MiB", worker.rssMib - control.rssMib, MAX_MIB],
    ["a worker's heap in MiB", worker.heapMib - control.heapMib, MAX_MIB],
    ["a worker's CPU time in ms/s", worker.cpu - control.cpu, MAX_CPU_MS_PER_S],
    ["the heap of the worker that suspended them in MiB", suspender.heapMib - control.heapMib, MAX_MIB],
  ] as const;
  return limits
    .filter(([, added, limit]) => added >= limit)
    .map(([what, added]) => `sleeping on ${store.name}: ${what} grows by ${formatNumber(added)}`);
}

async function suspendAll(store: StoreUnderTest, tasks: number): Promise<{ suspender: Memory; summary: string }> {
  await using worker = await startWorker(store, TYPE);
  await using q = await connectTo(store.address);
  const [before, serverMs, startedAt] = [await worker.ask("usage"), store.serverCpuMs(), performance.now()];
  const type = q.tasks.type(TYPE);
  for (let first = 0; first < tasks; first += BULK_SIZE) {
    const length = Math.min(BULK_SIZE, tasks - first);
    await type.submitAll(Array.from({ length }, (_, at) => ({ input: { n: first + at, text: TEXT } })));
  }
  let usage = before;
  while (usage.started < tasks || usage.running > 0) usage = await delay(100).then(() => worker.ask("usage"));
  const rate = formatNumber((1_000 * tasks) / (performance.now() - startedAt));
  const cpuUs = [usage.cpuMs - before.cpuMs, store.serverCpuMs() - serverMs].map((ms) => (1_000 * ms) / tasks);
  const summary = `submitted and suspended ${rate}/s; worker + store CPU per task: ${cpuUs.map(formatNumber).join(" + ")} µs`;
  assert.equal(await q.kv.count({ prefix: `task/${TYPE}//d/` }), tasks, "not all tasks are suspended");
  // Tasks that have slept for a while have no history left. Compacting it now keeps that work out of the measurement.
  await q.store.compact((await q.kv.put("filled", "")).revision);
  await store.vacuum();
  return { suspender: await worker.ask("collect"), summary };
}

async function startWorker({ address }: StoreUnderTest, type: string): Promise<Worker> {
  const child = fork(WORKER, [address, type], { execArgv: ["--expose-gc"] });
  const exited = once(child, "exit");
  const failed = exited.then(([code]) => Promise.reject(new Error(`the worker exited with code ${String(code)}`)));
  const response = async (): Promise<Usage> => (await Promise.race([once(child, "message"), failed]))[0] as Usage;
  await response();
  return {
    ask(request) {
      child.send(request);
      return response();
    },
    async [Symbol.asyncDispose]() {
      if (child.connected) child.disconnect();
      await exited;
    },
  };
}

/** Starts two workers, and measures them over the same seconds, so that the machine's speed affects both equally. */
async function measureIdle(store: StoreUnderTest): Promise<Measurement> {
  await using first = await startWorker(store, TYPE);
  await using second = await startWorker(store, "no-tasks");
  const perSecond = (ms: number): number => (1_000 * ms) / IDLE_MS;
  const measure = async (worker: Worker): Promise<Idle> => {
    const before = await worker.ask("usage");
    await delay(IDLE_MS);
    const cpu = perSecond((await worker.ask("usage")).cpuMs - before.cpuMs);
    return { ...(await worker.ask("collect")), cpu };
  };
  // Otherwise V8 would collect the garbage of the start-up during the measurement.
  await Promise.all([first.ask("collect"), second.ask("collect")]);
  await delay(SETTLE_MS);
  const serverMs = store.serverCpuMs();
  const measuringStore = delay(IDLE_MS).then(() => perSecond(store.serverCpuMs() - serverMs));
  const [worker, control, storeCpu] = await Promise.all([measure(first), measure(second), measuringStore]);
  return { worker, control, storeCpu };
}
