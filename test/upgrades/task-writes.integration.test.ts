/**
 * Takes tasks through every transition on the latest release and on this version, and compares what they store, write for
 * write.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { checkOut, LATEST, missingHistory } from "./releases.ts";

const HOUR_MS = 3_600_000;
const fail = (message) => Promise.reject(Object.assign(new Error(message), { stack: undefined }));

/** Each gets `type(handler, options)`, which defines the task type, and `wait()`, which lets the store settle. */
const SCENARIOS = {
  async "results, effects and a large input"({ type, wait }) {
    const job = type((input, { effect }) => (effect("task/effect", "1"), input));
    job.start();
    for (const size of [1, 2_000, 100_000])
      await job.submit("x".repeat(size), { id: `${size}`, queueMs: 60_000 }).then(wait);
    await job.handle("2000").remove();
  },
  async "backoff, snooze, failure and retry"({ type, wait, library }) {
    let runs = 0;
    const handler = async (_, { checkpoint, progress }) => {
      await checkpoint(++runs).then(() => progress(runs));
      return runs === 2 ? library.snooze(500) : runs < 5 ? await fail("no") : runs;
    };
    const job = type(handler, { attempts: 3, retry: (attempt) => (attempt === 1 ? 500 : 0) });
    job.start().on("failed", () => undefined);
    const task = await job.submit("x".repeat(5_000), { id: "a", priority: 2 });
    await wait().then(() => task.retry({ keepCheckpoint: true }));
  },
  async "dependencies that succeed, fail and are delayed"({ type, wait }) {
    const job = type((input) => (input === "bad" ? fail("no") : input));
    job.start().on("failed", () => undefined);
    for (const id of ["good", "bad"]) {
      const after = [await job.submit(id, { id, delayMs: 500, attempts: 1 })];
      await job.submit("next", { id: `after ${id}`, after, delayMs: 1_500, key: "k" }).then(wait);
    }
  },
  async "keys, priorities, preemption and rates"({ type, wait, library }) {
    let runs = 0;
    const job = type(() => (++runs === 1 ? library.snooze(700) : runs === 2 ? fail("no") : null), {
      perKey: { concurrency: 1, rate: { limit: 1, windowMs: 1_000 } },
      retry: () => 100,
    });
    job.start().on("failed", () => undefined);
    await job.pause().then(() => job.submit(null, { id: "low", key: "k", priority: 8 }).then(wait));
    await job.submit(null, { id: "high", key: "k", priority: 1 }).then(wait);
    await job.handle("low").cancel();
    await job.resume().then(wait);
  },
  async "reschedule, debounce, cancel and purge in each place"({ type }) {
    const job = type(() => null);
    const root = await job.submit(null, { id: "root" });
    const places = {
      queue: {},
      delay: { delayMs: HOUR_MS },
      limits: { key: "k" },
      both: { key: "k", delayMs: HOUR_MS },
      blocked: { after: [root] },
    };
    for (const [id, options] of Object.entries(places)) {
      const task = await job.submit(null, { id, queueMs: HOUR_MS, ...options });
      for (const change of [{ priority: 1 }, { delayMs: 2 * HOUR_MS }, { delayMs: 0 }]) await task.reschedule(change);
      await task.cancel().then(() => task.remove());
      await job.submit(null, { id, ...options }).then(() => job.purge({ state: ["waiting", "blocked"], prefix: id }));
      for (const input of [1, 2]) await job.submit(input, { ...options, debounce: { key: id, windowMs: HOUR_MS } });
    }
  },
  async "steps, messages, children and their cancellation"({ type, wait, q }) {
    const child = q.tasks.define("child", (size) => "x".repeat(size));
    const job = type(async (_, task) => {
      await task.step("one", () => 1);
      await task.sleep("pause", 500);
      await task.receive("go");
      return (await task.call("child", child, 10_000)).length;
    });
    job.start();
    for (const id of ["cancelled", "done"]) {
      const task = await job.submit(null, { id, key: "k" });
      await wait().then(() => task.send("go", 1, { id: "m" }).then(wait));
      await (id === "done" ? child.start() : task.cancel());
      await wait();
    }
  },
};

/** Returns the transactions of a scenario, each as a sorted list of its writes. */
async function writesOf(root, scenario) {
  const load = (path) => import(pathToFileURL(`${root}/src/${path}`).href);
  const [library, { MemoryWorld }] = await Promise.all([
    load("core.ts"),
    load("client/connection/testing/memory-world.ts"),
  ]);
  const world = new MemoryWorld(1);
  const { store } = world.client();
  const q = new library.Quorate(store);
  const revisions = new Map();
  const request = { key: "task/", rangeEnd: "task0", startRevision: 1, prevKv: false, without: [], progress: false };
  void (async () => {
    for await (const { events } of store.watch(request)) {
      for (const { type, kv } of events) {
        // The sessions and wake-ups of workers are not a task's state.
        if (/\/\/(o|u|w|worker|f)\//.test(kv.key)) continue;
        const write =
          type === "put" ? `put ${kv.key} ${kv.lease === 0n ? "" : "leased "}${kv.value}` : `delete ${kv.key}`;
        revisions.set(kv.modRevision, [...(revisions.get(kv.modRevision) ?? []), write]);
      }
    }
  })();
  const wait = () => new Promise((resolve) => store.clock.after(5_000, resolve));
  const type = (handler, options) => q.tasks.define("job", handler, options);
  await world.runUntil(scenario({ type, wait, q, library }).then(wait));
  return [...revisions.values()].map((writes) => writes.map(masked).sort((a, b) => a.localeCompare(b)));
}

/** Masks IDs, times and workers' IDs, and shortens long values. */
function masked(write) {
  return write
    .replace(/[\da-f]{14}[\da-z]{13}/g, "<ID>")
    .replace(/\b[\da-f]{12}\//g, "<time>/")
    .replace(/ leased [\da-f]{12,16}\.\d+(\.s\w+)?$/, " leased <worker>$1")
    .replace(/\b\d{12,13}\b/g, "0")
    .replace(/x{100,}/g, (run) => `<${run.length} bytes>`);
}

let checkout;
for (const [name, scenario] of Object.entries(SCENARIOS)) {
  test(`${name}: the same writes as ${LATEST}`, { skip: missingHistory(LATEST) }, async () => {
    checkout ??= checkOut(LATEST, ["src", "package.json"]);
    const released = await writesOf(checkout, scenario);
    assert.ok(released.length >= 10);
    assert.deepEqual(await writesOf(new URL("../..", import.meta.url).pathname, scenario), released);
  });
}
