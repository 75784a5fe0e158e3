/** Runnable tasks, paused keys and backlog limits, with many keys in one type. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createMonitor } from "../../src/integrations/monitoring/index.ts";
import { setUp } from "../workflows/fixture.ts";
import { addClient } from "./program.ts";

const HOUR_MS = 3_600_000;
const FULL = { code: "QUEUE_FULL", message: /key "a" of task type "job" is full \(3 / };
const never = () => new Promise(() => undefined);
const tasksOf = (key, length, options = {}) => Array.from({ length }, (_, n) => ({ input: key + n, key, ...options }));

function tenants(perKey, options = {}) {
  const { q, run, world, store } = setUp();
  const type = q.tasks.type("job", { perKey, ...options });
  const observer = addClient(world);
  const stages = () => run(observer.q.tasks.type("job").stages());
  return {
    q,
    run,
    world,
    store,
    type,
    observer,
    stages,
    submit: (key, length, own = {}) => run(type.submitAll(tasksOf(key, length, own))),
    pause: (key, ms = HOUR_MS) => run(type.setLimits(key, { pausedUntil: store.clock.wallClock() + ms })),
    /** Starts a worker whose only handler stays busy. */
    occupy: async () => {
      await run(type.submit("blocker"));
      type.work(never);
      await world.advance(1_000);
    },
    /** Leaves the type's stored settings, and no worker. */
    deploy: async () => {
      const worker = type.work(() => null);
      await world.advance(1_000);
      await run(worker.drain());
    },
    /** The count, the age in tens of seconds, and whether they are exact. */
    runnable: async () => {
      const { count, oldestMs, isExact } = (await stages()).runnable;
      return [count, oldestMs === null ? null : Math.round(oldestMs / 10_000), isExact];
    },
  };
}

function countRequests(store) {
  const cost = { requests: 0 };
  for (const method of ["txn", "range"]) {
    const send = store[method].bind(store);
    store[method] = (...args) => {
      cost.requests += 1;
      return send(...args);
    };
  }
  return cost;
}

for (const [limits, ofKey] of [
  [{}, 60],
  [{ concurrency: 40 }, 40],
  [{ rate: { limit: 30, windowMs: HOUR_MS } }, 30],
  [{ concurrency: 40, rate: { limit: 30, windowMs: 2_000 } }, 30],
] as const) {
  for (const fair of [true, false]) {
    test(`a client without options counts the runnable tasks of ${JSON.stringify({ fair, ...limits })}`, async () => {
      const { type, run, world, submit, pause, occupy, runnable, observer } = tenants({ fair, ...limits });
      await occupy();
      await run(type.setLimits("narrow", { concurrency: 2 }));
      await submit("paused", 60);
      await world.advance(10_000);
      await pause("paused");
      await world.advance(1_000);
      assert.deepEqual(await runnable(), [0, null, true]);
      for (const key of ["a", "b/ü", "narrow"]) await submit(key, 60);
      await world.advance(10_000);
      assert.deepEqual(await runnable(), [2 * ofKey + 2, 1, true]);
      const metrics = await run(createMonitor(observer.q).metrics());
      assert.match(metrics, new RegExp(`^quorate_task_runnable\\{.*\\} ${2 * ofKey + 2}$`, "m"));
      assert.match(metrics, /^quorate_task_runnable_inexact\{.*\} 0$/m);
    });
  }
}

test("the age covers a moving fair backlog and a starved priority, but not a wait for limits", async () => {
  const { type, world, submit, runnable, observer, stages } = tenants({ fair: true });
  type.work(() => observer.sleep(200));
  await submit("a", 400);
  await world.advance(30_000);
  assert.equal((await runnable())[1], 3);
  assert.ok((await stages()).oldestReadyMs < 25_000);
  await submit("a", 100, { priority: 1 });
  assert.equal((await runnable())[1], 3);

  const limited = tenants({ fair: true, concurrency: 1 });
  limited.type.work(never, { concurrency: 5 });
  await limited.submit("a", 5);
  await limited.world.advance(10_000);
  assert.deepEqual(await limited.runnable(), [0, null, true]);
});

test("without a worker, due tasks obey their keys' limits, and a pause ends on time", async () => {
  const { world, submit, pause, deploy, runnable } = tenants({ concurrency: 2 });
  await deploy();
  await pause("paused", 40_000);
  await submit("paused", 5, { delayMs: 1_000 });
  await submit("a", 5, { delayMs: 20_000 });
  await world.advance(30_000);
  assert.deepEqual(await runnable(), [2, 1, true]);
  await world.advance(11_000);
  assert.equal((await runnable())[0], 4);
});

test("unknown limits make the count inexact", async () => {
  const { type, run, submit, runnable } = tenants({ concurrency: 2 });
  await submit("a", 5);
  assert.deepEqual(await runnable(), [1, 0, false]);
  assert.partialDeepStrictEqual((await run(type.stages())).runnable, { count: 2, isExact: true });
});

for (const [perKey, count] of [
  [{ fair: true }, 2_104],
  [{ concurrency: 9 }, 2_100],
] as const) {
  test(`thousands of keys with ${JSON.stringify(perKey)} take few requests, and are inexact`, async () => {
    const { type, run, submit, pause, deploy, runnable, observer } = tenants(perKey);
    await deploy();
    await run(type.submitAll(Array.from({ length: 2_099 }, (_, n) => ({ input: null, key: `k${n}` }))));
    await pause("paused");
    for (const key of ["last", "paused"]) await submit(key, 5);
    const cost = countRequests(observer.store);
    assert.deepEqual(await runnable(), [count, 0, false]);
    assert.ok(cost.requests < 25, `${cost.requests} requests`);
  });
}

test("a paused key's queued tasks leave in bulk, and each runs once after the pause", async () => {
  const { type, run, world, store, submit, pause, stages, observer } = tenants({});
  const ran = [];
  let runMs = 1_000;
  const handles = await submit("a", 300);
  type.work((input) => ran.push(input) && observer.sleep(runMs));
  await world.advance(1_500);
  const [cost, before] = [countRequests(store), ran.length];
  await pause("a");
  await run((await submit("b", 1))[0].result());
  assert.ok(cost.requests < 100, `${cost.requests} requests`);
  assert.deepEqual(ran.slice(before), ["b0"]);
  assert.partialDeepStrictEqual((await stages()).counts, { ready: 0, blockedByKey: 300 - before });
  runMs = 0;
  await run(type.setLimits("a", { pausedUntil: null }));
  await run(Promise.all(handles.map((handle) => handle.result())));
  assert.deepEqual([ran.length, new Set(ran).size], [301, 301]);
});

test("a full key refuses each kind of submission, and leaves capacity for the others", async () => {
  const { type, run, world, submit, pause, stages } = tenants({ maxLength: 3 }, { maxLength: 10, attempts: 1 });
  type.work((input) => assert.notEqual(input, "bad")).on("failed", () => undefined);
  const failed = await run(type.submit("bad", { key: "a" }));
  await assert.rejects(run(failed.result()));
  await pause("a");
  await assert.rejects(run(type.submitAll([...tasksOf("a", 1_030), { input: 1, key: "b", id: "last" }])), FULL);
  await run(type.handle("last").result());
  assert.equal((await stages()).counts.blockedByKey, 3);
  for (const own of [{}, { delayMs: 5 }, { after: [failed] }, { debounce: { key: "d", windowMs: 50 } }])
    await assert.rejects(submit("a", 1, own), FULL);
  await assert.rejects(run(failed.retry()), FULL);
  const waiting = type.submit(1, { key: "a", timeoutMs: 60_000 });
  await world.advance(1_000);
  await submit("b", 3);
  await run(type.setLimits("a", { pausedUntil: null }));
  await run((await run(waiting)).result());
});

test("a submission that waits for a full type does not delay the refusal of another", async () => {
  const { type, run, world, submit } = tenants({ maxLength: 3 }, { maxLength: 1 });
  await submit("a", 1);
  const waiting = type.submit(1, { key: "a", timeoutMs: 60_000 });
  await world.advance(2_000);
  await assert.rejects(submit("a", 1), { code: "QUEUE_FULL", message: /1 messages/ });
  type.work(() => null);
  await run(waiting);
});

test("a transaction's own tasks count towards their key's limit", async () => {
  const { q, type, run, stages } = tenants({ maxLength: 3 });
  const transact = (keys) =>
    run(
      q.transaction(async (tx) => {
        for (const key of keys) await tx.on(type).submit(null, { key });
      }),
    );
  await assert.rejects(transact("aaaa"), (error) => (error.cause ?? error).code === "QUEUE_FULL");
  await transact("ababab");
  assert.equal((await stages()).counts.blockedByKey, 6);
});

test("pausedAtLeastUntil keeps a longer pause and other overrides, also in a race", async () => {
  const { type, run, store, observer } = tenants({});
  const now = Math.ceil(store.clock.wallClock());
  const extend = (key, ms, others = {}) => type.setLimits(key, { pausedAtLeastUntil: now + ms, ...others });
  await run(type.setLimits("a", { concurrency: 2 }));
  await run(Promise.all([5, 1, 9, 3, 7].map((n) => extend("a", n * 10_000))));
  assert.deepEqual(await run(type.limits("a")), { concurrency: 2, pausedUntil: now + 90_000 });

  // The operator writes between the read and the write. As text, that time is the lower one.
  const txn = store.txn.bind(store);
  store.txn = async (request, options) => {
    if (request.success[0]?.type === "put") await observer.q.tasks.type("job").setLimits("a", { pausedUntil: 1e13 });
    return await txn(request, options);
  };
  assert.deepEqual(await run(extend("a", HOUR_MS, { concurrency: 4 })), { concurrency: 4, pausedUntil: 1e13 });

  for (const bad of [{ pausedAtLeastUntil: 30_000 }, { pausedAtLeastUntil: Number.NaN }, { pausedUntil: null }])
    await assert.rejects(run(extend("a", 1, bad)), { code: "INVALID_ARGUMENT", message: /pausedAtLeastUntil/ });
  assert.deepEqual(await run(type.setLimits("a", { pausedUntil: null })), { concurrency: 4 });
});
