/** Every way in which a task of a `perKey.fair` type becomes runnable, and how many other tasks then start before it. */
import assert from "node:assert/strict";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError, snooze, unavailable } from "../../src/core.ts";
import { addClient } from "./program.ts";

const HANDLER_MS = 200;
const DELAY_MS = 500;
const CONCURRENCY = 4;

export class Site {
  readonly world = new MemoryWorld();
  readonly client = addClient(this.world);
  readonly type = this.client.q.tasks.type("job");
  /** The input of each run. */
  readonly starts = [];
  /** By input. Any other task takes `HANDLER_MS`. */
  readonly handlers = new Map();

  async submit(input, keys, each, options = {}) {
    const tasks = Array.from({ length: keys * each }, (_, n) => ({ input, key: `${input}${n % keys}`, ...options }));
    for (let at = 0; at < tasks.length; at += 1_000) await this.type.submitAll(tasks.slice(at, at + 1_000));
  }

  work(perKey, concurrency = CONCURRENCY) {
    const client = addClient(this.world);
    const retry = (_attempt, error) => (error.message === "at once" ? 0 : DELAY_MS);
    const type = client.q.tasks.type("job", { perKey: { fair: true, ...perKey }, retry, attempts: 1_000 });
    const handler = (input, task) => {
      this.starts.push(input);
      return this.handlers.has(input) ? this.handlers.get(input)(task, self) : client.sleep(HANDLER_MS);
    };
    const worker = type.work(handler, { concurrency, onShutdown: "requeue" }).on("failed", () => undefined);
    const self = { ...client, worker, replace: () => this.work(perKey, concurrency) };
    return self;
  }

  async until(isTrue) {
    while (!isTrue()) await this.client.sleep(20);
  }
}

const never = () => new Promise(() => undefined);
const fail = (error) => Promise.reject(error);
const inDelay = ({ sleep }) => sleep(DELAY_MS);

/**
 * `run` is the task's first run, if it has two. `before` precedes its submission, and can return options for it. `runnable` resolves
 * when it has become runnable. `hasNoTicket` says that it then shares the order of the tasks without a key.
 */
export const WAYS = {
  submission: {},
  "no key": { before: () => ({ key: undefined }), hasNoTicket: true },
  retry: { run: () => fail(new Error("later")), runnable: inDelay },
  "immediate retry": { run: () => fail(new Error("at once")) },
  "retry without a key": {
    before: () => ({ key: undefined }),
    run: () => fail(new Error("later")),
    runnable: inDelay,
    hasNoTicket: true,
  },
  snooze: { run: () => snooze(DELAY_MS), runnable: inDelay },
  "unavailable task": { run: () => unavailable("down", { scope: "task", retryAfterMs: DELAY_MS }), runnable: inDelay },
  "unavailable worker": {
    run: () => unavailable("down", { retryAfterMs: DELAY_MS }),
    runnable: inDelay,
    hasNoTicket: true,
  },
  sleep: {
    run: (task) => task.sleep("nap", 4 * DELAY_MS),
    replays: true,
    runnable: ({ sleep }) => sleep(4 * DELAY_MS),
  },
  message: {
    run: (task) => task.receive("go"),
    replays: true,
    runnable: ({ sleep, handle }) => sleep(4 * DELAY_MS).then(() => handle.send("go", 1)),
  },
  child: {
    run: (task, { q }) => task.call("child", q.tasks.type("child"), null),
    replays: true,
    runnable: ({ sleep, q }) =>
      sleep(4 * DELAY_MS).then(() => new Promise((resolve) => q.tasks.type("child").work(() => resolve(null)))),
  },
  continueWith: { run: (task) => task.continueWith("continueWith") },
  dependency: {
    before: async ({ q }) => ({ after: [await q.tasks.type("first").submit(null)] }),
    runnable: ({ q }) => new Promise((done) => q.tasks.type("first").work(() => done(null))),
  },
  delay: { before: () => ({ delayMs: DELAY_MS }), runnable: inDelay },
  debounce: { before: () => ({ debounce: { key: "d", windowMs: DELAY_MS } }), runnable: inDelay },
  schedule: {
    submit: async ({ q, key }) => {
      await q.schedules.put("s", { everyMs: 1_000, task: "job", input: key, key, overlap: "skip" });
      q.schedules.run().catch(() => undefined);
    },
    runnable: ({ sleep }) => sleep(1_000),
  },
  reschedule: { before: () => ({ delayMs: 3_600_000 }), runnable: ({ handle }) => handle.reschedule({ delayMs: 0 }) },
  "rescheduled snooze": {
    run: () => snooze(3_600_000),
    runnable: ({ sleep, handle }) => sleep(DELAY_MS).then(() => handle.reschedule({ delayMs: 0 })),
  },
  "handle.retry()": {
    run: () => fail(new NonRetryableError("no")),
    runnable: ({ handle }) => handle.result().catch(() => handle.retry()),
  },
  "resumed key": {
    before: async ({ type, key, store }) => {
      await type.setLimits(key, { pausedUntil: store.clock.wallClock() + DELAY_MS });
    },
    runnable: inDelay,
  },
  "rate window": {
    before: async ({ type, key }) => {
      await type.setLimits(key, { rate: { limit: 1, windowMs: 2_000 } });
    },
    run: () => fail(new Error("at once")),
    runnable: ({ sleep }) => sleep(2_000),
  },
  drain: {
    run: never,
    runnable: async ({ ranOn }) => {
      ranOn.replace();
      await ranOn.worker.drain({ timeoutMs: DELAY_MS }).catch(() => undefined);
    },
    hasNoTicket: true,
    endsWorker: true,
  },
  crash: {
    run: never,
    runnable: async ({ ranOn, sleep, handle }) => {
      ranOn.process.kill();
      await sleep(2_000);
      ranOn.replace();
      for (let ms = 2_000; ms < 5_000 && (await handle.status()).state === "running"; ms += 50) await sleep(50);
    },
    hasNoTicket: true,
    endsWorker: true,
  },
};

/** Returns how many of the tenants' tasks start between the task becoming runnable and its run. Gives up after `limit`. */
async function waitOf(site: Site, key, { before, submit, run, replays, runnable }, limit) {
  const context = { ...site.client, type: site.type, key, handle: undefined, ranOn: undefined };
  let startedAt;
  site.handlers.set(key, async (task, worker) => {
    const isFirst = context.ranOn === undefined;
    context.ranOn ??= worker;
    if (isFirst || replays) await run?.(task, worker);
    startedAt ??= site.starts.length;
  });
  context.handle = await (submit?.(context) ?? site.type.submit(key, { key, ...(await before?.(context)) }));
  await site.until(() => run === undefined || context.ranOn !== undefined);
  await runnable?.(context);
  const from = site.starts.length;
  await site.until(() => startedAt !== undefined || site.starts.length > from + limit);
  return site.starts.slice(from, startedAt).filter((input) => input === "tenant").length;
}

/**
 * Asserts that no task waits for more than one task of each tenant, and three for each handler.
 * @param options `rounds` is the backlog of each of the `tenants`; `lessUrgent` further keys wait at priority 9, and `keyless` older tasks have no key
 */
export async function assertBounded({
  tenants,
  rounds,
  workers,
  perKey = {},
  lessUrgent = 0,
  keyless = 0,
  busyWorkers = 0,
}) {
  const site = new Site();
  const bound = tenants + 3 * workers * CONCURRENCY;
  const waits = {};
  const body = async () => {
    site.handlers.set("endless", never);
    await site.submit("endless", 1, busyWorkers * CONCURRENCY, { key: undefined });
    for (let n = 0; n < busyWorkers; n++) site.work(perKey);
    await site.until(() => site.starts.length === busyWorkers * CONCURRENCY);
    await site.submit("keyless", 1, keyless, { key: undefined });
    await site.submit("tenant", tenants, rounds);
    await site.submit("nightly", lessUrgent, 2, { priority: 9 });
    for (let n = 0; n < workers; n++) site.work(perKey);
    await site.client.sleep(2_000);
    const ways = Object.entries(WAYS).filter(([, way]) => keyless === 0 || !way.hasNoTicket);
    const measure = async ([name, way]) => {
      waits[name] = await waitOf(site, name, way, 5 * bound);
    };
    await Promise.all(ways.filter(([, way]) => !way.endsWorker).map(measure));
    for (const each of ways.filter(([, way]) => way.endsWorker)) await measure(each);
  };
  await site.world.runUntil(body());
  const started = site.starts.filter((input) => input === "tenant").length;
  const seen = JSON.stringify({ bound, started, waits });
  assert.deepEqual(
    Object.keys(waits).filter((name) => waits[name] > bound),
    [],
    seen,
  );
  assert.ok(started < tenants * rounds, `the backlog ran out: ${seen}`);
  return seen;
}
