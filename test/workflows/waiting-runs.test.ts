/** A run keeps its claim during a short wait. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { cachingFleet, collect } from "./run-cache-fixture.ts";
import { killAtWrite, onWrite, puts } from "./store-faults.ts";

const fleet = (handler, options = {}) => cachingFleet(handler, { steps: 0, options });

/** Submits a task, and returns when its run has waited for 50 ms. */
async function waiting({ run, type, world }, input = null, options = {}) {
  const task = await run(type.submit(input, options));
  await world.advance(50);
  return task;
}

const stageOf = async ({ run }, task) => (await run(task.status())).stage;

const WAITS = {
  children: (task, { child }, n) => task.call("item", child, n),
  sleeps: (task, _, n) => task.sleep("pause", 30).then(() => n),
  timeouts: async (task, _, n) => (await task.receive("never", { timeoutMs: 30 })) ?? n,
};

for (const [name, wait] of Object.entries(WAITS)) {
  test(`a loop of short ${name} is neither suspended nor replayed`, async () => {
    const { run, runs, start, type } = fleet(async (_, task, tools) => {
      const all = [];
      for (let n = 0; n < 20; n++) all.push(await wait(task, tools, n));
      return all;
    });
    let suspensions = 0;
    onWrite(start().store, (writes) => void (suspensions += Number(puts(writes, /^task\/w\/\/d\//))));
    assert.deepEqual(await run(type.run(null)), [...Array(20).keys()]);
    assert.deepEqual([runs.length, suspensions], [1, 0]);
  });
}

test("a wait is suspended after 200 ms, although other messages keep arriving", async () => {
  const tools = fleet(collect);
  tools.start();
  const task = await waiting(tools, 1);
  assert.equal(await stageOf(tools, task), "running");
  for (let n = 0; n < 6; n++) await tools.run(task.send("other", n)).then(() => tools.world.advance(30));
  assert.equal(await stageOf(tools, task), "suspended");
});

test("a wait that is suspended after its 200 ms takes no further write", async () => {
  const writesOf = async (stayMs) => {
    const { start, submit, world } = cachingFleet(collect, { steps: 0, limits: { stayMs } });
    let writes = 0;
    const { store } = start();
    await world.advance(1_000);
    onWrite(store, () => {
      writes++;
    });
    await submit(1);
    return writes;
  };
  assert.equal(await writesOf(200), await writesOf(0));
});

const AT_ONCE = {
  "a long sleep": [(_, task) => task.sleep("long", 300)],
  "a delayed child": [(_, task, { child }) => task.call("late", child, 1, { delayMs: 300 })],
  "the last attempt": [collect, { attempts: 1 }],
  "a type's concurrency": [collect, { perType: { concurrency: 5 } }],
  "a type's rate": [collect, { perType: { rate: { limit: 5, windowMs: 1_000 } } }],
  "a key's concurrency": [collect, { perKey: { concurrency: 1 } }, { key: "k" }],
  "a key's rate": [collect, { perKey: { rate: { limit: 5, windowMs: 1_000 } } }, { key: "k" }],
};

for (const [name, [handler, options, submitOptions]] of Object.entries(AT_ONCE)) {
  test(`a run is suspended at once for ${name}`, async () => {
    const tools = fleet(handler, options);
    tools.start();
    await tools.settle();
    assert.equal(await stageOf(tools, await waiting(tools, 1, submitOptions)), "suspended");
  });
}

const INTERRUPTIONS = {
  cancellation: ({ task }) => task.cancel(),
  drain: ({ worker }) => worker.drain(),
  pause: ({ worker }) => worker.pause(),
  close: ({ q }) => q.close(),
  rewind: ({ task }) => task.rewind({ from: "first", messages: "keep" }),
};

for (const [name, interrupt] of Object.entries(INTERRUPTIONS)) {
  test(`a ${name} suspends a waiting run, so no catch or finally runs`, async () => {
    const tools = fleet(async (_, task) => (await task.step("first", () => 1)) && (await collect(1, task)));
    const { run, runs, start, world, send } = tools;
    const first = start();
    const task = await waiting(tools);
    await run(interrupt({ ...first, task }));
    await world.advance(20);
    assert.equal(first.worker.running.length, name === "rewind" ? 1 : 0);
    tools.assertEvicted(runs[0]);
    start();
    if (name === "cancellation") return await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
    await send(task, "a");
    assert.deepEqual(await run(task.result()), ["a"]);
    assert.deepEqual((await run(task.status({ details: true }))).errors, []);
  });
}

for (const hasCleanup of [false, true]) {
  test(`the cancellation of a waiting run ${hasCleanup ? "keeps its cleanup" : "needs no free slot"}`, async () => {
    let cleanups = 0;
    const tools = fleet((input, task, { pause }) => {
      if (input === "slow") return pause(9_000);
      if (hasCleanup) task.onCancel("undo", () => cleanups++);
      return collect(1, task);
    });
    const { run, start, world } = tools;
    start();
    const task = await waiting(tools);
    await waiting(tools, "slow");
    await run(task.cancel());
    await world.advance(hasCleanup ? 10_000 : 100);
    assert.deepEqual([(await run(task.status())).state, cleanups], ["cancelled", Number(hasCleanup)]);
  });
}

test("a deadline suspends a waiting run, and then fails its task", async () => {
  const tools = fleet(collect, { deadlineMs: 100 });
  tools.start();
  const task = await waiting(tools, 1);
  await assert.rejects(tools.run(task.result()), /deadlineMs/);
  tools.assertEvicted(tools.runs[0]);
});

test("no message is lost or taken twice, whenever a drain meets its arrival", async () => {
  for (let delayMs = 0; delayMs < 12; delayMs++) {
    const tools = fleet(collect);
    const { run, start, world } = tools;
    const first = start();
    first.store.faults.latencyMs = () => 2;
    const task = await waiting(tools, 2);
    await run(task.send("m", "a"));
    await world.advance(delayMs);
    await run(first.worker.drain());
    start();
    await tools.settle();
    assert.equal((await run(task.status({ details: true }))).steps.length, 2, `after ${delayMs} ms`);
    await tools.send(task, "b");
    assert.deepEqual(await run(task.result()), ["a", "b"]);
  }
});

test("a waiting run lends its slot, and goes to an idle worker if the slot is taken when its wait ends", async () => {
  const tools = fleet((input, task, { pause }) => (input === "slow" ? pause(9_000) : collect(1, task)));
  const { run, runs, start, world } = tools;
  start();
  const task = await waiting(tools);
  await waiting(tools, "slow");
  assert.equal(runs.length, 2);
  const idle = start();
  await run(task.send("m", "a"));
  await world.advance(1_500);
  assert.deepEqual([(await run(task.status())).state, runs.at(-1).client.store], ["done", idle.store]);
});

test("a worker keeps no more waiting runs than cached ones", async () => {
  const { run, runs, start, type, world } = fleet(collect);
  start();
  await run(type.submitAll(Array.from({ length: 40 }, () => ({ input: 1 }))));
  await world.advance(150);
  assert.deepEqual([runs.length, runs.filter(({ task }) => !task.signal.aborted).length], [40, 16]);
});

test("without spare memory, the oldest waiting run ends before a handler would exceed the concurrency", async () => {
  const inMemory = [];
  const { run, runs, connect, start, type, world } = fleet((...given) => {
    inMemory.push(runs.filter(({ task }) => !task.signal.aborted).length);
    return collect(...given);
  });
  const client = connect();
  client.store.clock.hasSpareMemory = () => false;
  start({ client, work: { concurrency: 2 } });
  const tasks = await run(type.submitAll(Array.from({ length: 10 }, () => ({ input: 1 }))));
  await world.advance(150);
  assert.deepEqual(
    [runs.length, Math.max(...inMemory), runs.findIndex(({ task }) => !task.signal.aborted)],
    [10, 2, 8],
  );
  for (const task of tasks) await run(task.send("m", "a"));
  for (const task of tasks) assert.deepEqual(await run(task.result()), ["a"]);
});

test("a loop of short waits is replayed within a minute", async () => {
  const { run, start, type, world } = fleet(async (_, task) => {
    const [replayedAt, ages] = [world.timeline.now, []];
    for (let n = 0; n < 500; n++) await task.sleep("pause", 150).then(() => ages.push(world.timeline.now - replayedAt));
    oldest = Math.max(oldest, ...ages);
    return replayedAt;
  });
  let oldest = 0;
  start();
  assert.ok((await run(type.run(null))) > 50_000);
  assert.ok(oldest <= 60_000);
});

test("a pause of the type stops a loop of short waits", async () => {
  let rounds = 0;
  const tools = fleet(async (_, task) => {
    for (let n = 0; n < 50; n++) await task.step("work", () => rounds++).then(() => task.sleep("pause", 30));
  });
  tools.start();
  const task = await waiting(tools);
  await tools.run(tools.type.pause());
  await tools.world.advance(100);
  const before = rounds;
  await tools.settle();
  assert.equal(rounds, before);
  await tools.run(tools.type.resume());
  await tools.run(task.result());
  assert.equal(rounds, 50);
});

test("a child that crashes its process in every attempt costs its parent one, and fails alone", async () => {
  const { run, start, type, world, connect } = fleet(
    async (_, task, { q }) => await task.call("poison", q.tasks.type("poison"), null).catch(() => task.attempt),
    { attempts: 2 },
  );
  const task = await run(type.submit(null));
  for (let n = 0; n < 5; n++) {
    const client = connect();
    client.q.tasks.type("poison", { attempts: 3 }).work(() => (client.process.kill(), new Promise(() => undefined)));
    start({ client });
    await world.advance(30_000);
  }
  assert.equal(await run(task.result()), 2);
});

test("a cancellation of a waiting parent and its child runs no catch", async () => {
  const caught = [];
  const tools = fleet((_, task, { q }) => task.call("idle", q.tasks.type("idle"), null).catch(() => caught.push(1)));
  const { store } = tools.start();
  await tools.settle();
  store.faults.latencyMs = () => 5;
  const task = await waiting(tools);
  await tools.run(task.cancel());
  await assert.rejects(tools.run(task.result()), { code: "TASK_CANCELLED" });
  assert.deepEqual(caught, []);
});

test("the end of a lone wait shares the write of the next call", async () => {
  const { run, start, type, settle } = fleet(async (_, task, { child }) => {
    for (let n = 0; n < 20; n++) await task.call("item", child, n);
    for (let n = 0; n < 20; n++) await task.sleep("pause", 10);
  });
  const { store } = start();
  await settle();
  let writes = 0;
  onWrite(store, (each) => void (writes += Number(puts(each, /\/steps\/.*\/s\//))));
  await run(type.run(null));
  assert.equal(writes, 41);
});

test("the end of a lone wait is stored at once if no call follows", async () => {
  const tools = fleet(async (_, task, { pause }) => (await task.receive("m")) && (await pause(60_000)));
  tools.start();
  const task = await waiting(tools);
  await tools.run(task.send("m", "a"));
  await tools.world.advance(20);
  const { steps } = await tools.run(task.status({ details: true }));
  assert.deepEqual(
    steps.map(({ state }) => state),
    ["done"],
  );
});

test("the steps that follow a lone wait start in their order, and only when its end is stored", async () => {
  const events = [];
  const tools = fleet(async (_, task) => {
    await task.receive("m");
    await Promise.all(["a", "b"].map((name) => task.step(name, () => events.push(name), { recordStart: false })));
  });
  const { store } = tools.start();
  const task = await waiting(tools);
  onWrite(store, async (writes) => {
    if (!puts(writes, /\/steps\/.*\/s\//)) return;
    await new Promise((resolve) => store.clock.after(20, resolve));
    events.push("write");
  });
  await tools.run(task.send("m", 1));
  await tools.run(task.result());
  assert.deepEqual(events.slice(0, 3), ["write", "a", "b"]);
});

test("after a crash at any write, the calls that follow a lone wait keep their history", async () => {
  for (let at = 0, isKilled = true; isKilled; at++) {
    const effects = [];
    const { run, start, type, connect } = fleet(async (_, task, { child }) => {
      const first = await task.receive("m");
      const effect = () => effects.push(first) && first;
      const all = await Promise.all([task.call("a", child, first), task.call("b", child, 2), task.step("c", effect)]);
      const last = await task.receive("m");
      return [...all, await task.step("d", () => last, { recordStart: false })];
    });
    const task = await run(type.submit(null));
    for (const value of ["x", "y"]) await run(task.send("m", value));
    const doomed = connect();
    const killed = killAtWrite(doomed, at);
    start({ client: doomed });
    isKilled = (await run(Promise.race([killed, task.result()]))) === "killed";
    start();
    assert.deepEqual([await run(task.result()), new Set(effects)], [["x", 2, "x", "y"], new Set(["x"])]);
  }
});
