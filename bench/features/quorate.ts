/** The workloads on Quorate. Each checks its results, so that a fault cannot pass for speed. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { Quorate, TaskType } from "quorate";
import { CHILD_MS, type Engine, measureParents, PARENTS, type Setup, SLEEP_MS, TEXT, type Workload } from "./plan.ts";

const OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 120_000 };
const CONCURRENCY = 64;
const TASKS_PER_KEY = 2;
/** Of the tasks of `list`, this share has run, and one in `FAIL_EVERY` of those has failed. */
const FINISHED_SHARE = 0.82;
const FAIL_EVERY = 41;
/** One listing can be shorter than a few ticks of the server's CPU time. */
const LISTINGS = 5;

interface Input {
  readonly i: number;
  readonly text: string;
}

/** Starts the workers that every process of a workload has, and returns what the caller runs. */
type Start = (q: Quorate, setup: Setup) => Engine["run"];

export async function startQuorate(setup: Setup): Promise<Engine> {
  const { url, workload } = setup;
  const { connect } = url.startsWith("postgres") ? await import("quorate/postgres") : await import("quorate");
  const q = await connect(url, OPTIONS);
  return {
    run: WORKLOADS[workload](q, setup),
    commits: async () => (await q.store.txn({ compare: [], success: [], failure: [] })).header.revision,
  };
}

const WORKLOADS: Readonly<Record<Workload, Start>> = {
  children(q) {
    const child = q.tasks.define("child", (i: number) => i);
    const parent = q.tasks.define("parent", async (count: number, task) => {
      for (let i = 0; i < count; i++) assert.equal(await task.call(`child ${i}`, child, i), i);
    });
    child.start({ concurrency: CONCURRENCY });
    parent.start();
    return (size, measure) => measure("children", size, async () => (await parent.submit(size)).result());
  },

  parents(q) {
    const child = q.tasks.define("child", (i: number) => delay(CHILD_MS, i));
    const parent = q.tasks.define("parent", async (count: number, task) => {
      for (let i = 0; i < count; i++) assert.equal(await task.call(`child ${i}`, child, i), i);
    });
    child.start({ concurrency: CONCURRENCY });
    parent.start({ concurrency: PARENTS });
    return (size, measure) => measureParents(size, measure, async (count) => (await parent.submit(count)).result());
  },

  replies(q) {
    const chat = q.tasks.define("chat", async (count: number, task) => {
      for (let i = 0; i < count; i++) await (await task.receiveRequest("say")).reply(TEXT);
    });
    chat.start();
    return (size, measure) =>
      measure("replies", size, async () => {
        const handle = await chat.submit(size);
        for (let i = 0; i < size; i++) assert.equal(await handle.request("say", i), TEXT);
        await handle.result();
      });
  },

  sleeps(q) {
    const poll = q.tasks.define("poll", async (count: number, task) => {
      for (let i = 0; i < count; i++) {
        await task.step("check", () => TEXT);
        await task.sleep("pause", SLEEP_MS);
      }
    });
    poll.start();
    return (size, measure) => measure("sleeps", size, async () => (await poll.submit(size)).result());
  },

  backlog: (q) => backlog(q, "backlog"),
  keys: (q) => backlog(q, "keys", { concurrency: 1 }),
  rate: (q) => backlog(q, "rate", { rate: { limit: 10, windowMs: 60_000 } }),

  dependency: (q) => async (size, measure) => {
    const [first, type] = [q.tasks.type<Input, void>(`first-${size}`), q.tasks.type<Input, void>(`next-${size}`)];
    const after = await first.submitAll(tasks(1));
    await type.submitAll(tasks(size, () => ({ after })));
    await measure("dependency", size, () => Promise.all([drain(first, 1), drain(type, size)]));
  },

  steady(q, { isCaller }) {
    const type = q.tasks.define("order", ({ i }: Input) => i);
    if (!isCaller) type.start({ concurrency: CONCURRENCY });
    return (size, measure) =>
      measure("steady", size, async () => {
        for (let i = 0; i < size; i++) assert.equal(await (await type.submit({ i, text: TEXT })).result(), i);
      });
  },

  bulk: (q) => async (size, measure) => {
    const type = q.tasks.type<Input, void>(`bulk-${size}`);
    const measureAll = (row: string, call: () => Promise<number>): Promise<void> =>
      measure(row, size, async () => assert.equal(await call(), size));
    await type.submitAll(tasks(size));
    await measureAll("cancelAll", () => type.cancelAll());
    await measureAll("purge, cancelled", () => type.purge({ state: "cancelled" }));
    await type.submitAll(tasks(size));
    await drain(type, size, () => true);
    await measureAll("retryFailed", () => type.retryFailed());
    await measureAll("purge, waiting", () => type.purge({ state: "waiting" }));
  },

  list: (q) => async (size, measure) => {
    const type = q.tasks.type<Input, void>(`list-${size}`);
    const finished = Math.ceil(FINISHED_SHARE * size);
    const failed = Math.ceil(finished / FAIL_EVERY);
    await type.submitAll(tasks(finished));
    await drain(type, finished, ({ i }) => i % FAIL_EVERY === 0);
    await type.submitAll(tasks(size - finished));
    await measure("list", LISTINGS * failed, async () => {
      for (let n = 0; n < LISTINGS; n++)
        assert.equal((await Array.fromAsync(type.list({ state: "failed" }))).length, failed);
    });
  },
};

function backlog(q: Quorate, row: Workload, perKey?: object): Engine["run"] {
  return async (size, measure) => {
    const type = q.tasks.type<Input, void>(`${row}-${size}`, perKey === undefined ? {} : { perKey });
    const keys = Math.ceil(size / TASKS_PER_KEY);
    await type.submitAll(tasks(size, (i) => (perKey === undefined ? {} : { key: `tenant ${i % keys}` })));
    await measure(row, size, () => drain(type, size));
  };
}

function tasks(count: number, optionsOf: (i: number) => object = () => ({})): { input: Input }[] {
  return Array.from({ length: count }, (_, i) => ({ input: { i, text: TEXT }, ...optionsOf(i) }));
}

/** Runs a worker until it has run each of `count` tasks once, and has stored their outcomes. */
async function drain(type: TaskType<Input, void>, count: number, fails?: (input: Input) => boolean): Promise<void> {
  const { NonRetryableError } = await import("quorate");
  const { promise: done, resolve } = Promise.withResolvers<void>();
  let runs = 0;
  const handle = (input: Input): void => {
    if (++runs === count) resolve();
    if (fails?.(input)) throw new NonRetryableError("planned");
  };
  const worker = type.work(handle, { concurrency: CONCURRENCY });
  worker.on("failed", () => undefined);
  await done;
  await worker.drain();
  assert.equal(runs, count);
}
