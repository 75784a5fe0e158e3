/** Backoffs that a task waits out in its worker (`steps.localBackoffMs`). */
import assert from "node:assert/strict";
import { test } from "node:test";
import { unavailable } from "../../src/client/context/unavailable.ts";
import { MAX_PARKED_RUNS } from "../../src/work/tasks/worker/shared/run-slots.ts";
import { never, setUpHandler } from "./handler-fixture.ts";

/** Behaves as p-limit does. */
function limiter(free: number) {
  const waiting: (() => void)[] = [];
  return async (work) => {
    if (free > 0) free--;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      return await work();
    } finally {
      if (waiting.length === 0) free++;
      waiting.shift()?.();
    }
  };
}

/** A task's input is how often each of its steps fails. A backoff takes 10 s. */
function setUp({ options = {}, concurrency = 1, slots = Number.POSITIVE_INFINITY, steps = 1, stepMs = 100 } = {}) {
  const client = setUpHandler();
  const limit = limiter(slots);
  const seen = { runs: 0, peak: 0, keys: [] as string[] };
  const active: string[] = [];
  const handler = async (failures, task) => {
    seen.runs += 1;
    const call = async ({ attempt, key }) => {
      seen.keys.push(key);
      active.push(task.id);
      seen.peak = Math.max(seen.peak, new Set(active).size);
      await client.pause(stepMs);
      active.splice(active.indexOf(task.id), 1);
      if (attempt <= failures) throw new Error("503");
    };
    await Promise.all(Array.from({ length: steps }, (_, n) => limit(() => task.step(`call ${n}`, call))));
  };
  const type = client.define(handler, { retry: () => 10_000, ...options });
  const worker = type.start({ concurrency });
  const submit = async (failures: number, given = {}) => {
    const task = await client.run(type.submit(failures, given));
    await client.world.advance(500);
    return task;
  };
  const states = async (...tasks) =>
    await client.run(Promise.all(tasks.map(async (task) => (await task.status()).state)));
  return { ...client, handler, type, worker, seen, submit, states };
}

for (const options of [{}, { perKey: { fair: true } }, { perKey: { concurrency: 1 } }]) {
  test(`a worker with concurrency 1 runs other tasks during a backoff, with ${JSON.stringify(options)}`, async () => {
    const { submit, states, world, seen } = setUp({ options });
    const tasks = [await submit(1, { key: "a" }), await submit(1, { key: "b" }), await submit(0, { key: "c" })];
    assert.deepEqual(await states(...tasks), ["running", "running", "done"]);
    await world.advance(11_000);
    assert.deepEqual([await states(...tasks), seen.runs], [["done", "done", "done"], 3]);
  });
}

for (const concurrency of [1, 3]) {
  for (const slots of [1, 2, 100]) {
    test(`tasks that share ${slots} slots all end, within a concurrency of ${concurrency}`, async () => {
      const { submit, states, world, seen, warnings } = setUp({ concurrency, slots, steps: 3, stepMs: 2_500 });
      const tasks: unknown[] = [];
      for (const failures of [2, 0, 1, 0, 1, 0]) tasks.push(await submit(failures));
      await world.advance(240_000);
      assert.deepEqual(new Set(await states(...tasks)), new Set(["done"]));
      assert.deepEqual([seen.runs, seen.keys.length, warnings()], [6, 30, []]);
      assert.ok(seen.peak <= concurrency, `${seen.peak} tasks ran steps at once`);
    });
  }
}

test("a due step precedes a backlog", async () => {
  const { submit, states, world } = setUp({ stepMs: 3_000 });
  const first = await submit(1);
  for (let n = 0; n < 12; n++) await submit(0);
  await world.advance(13_000);
  assert.deepEqual(await states(first), ["done"]);
});

for (const options of [
  { perKey: { concurrency: 1 } },
  { perType: { concurrency: 1 }, steps: { retryWithinLimits: false } },
]) {
  test(`a backoff keeps its slot of ${JSON.stringify(options)}`, async () => {
    const { submit, run, seen } = setUp({ options, concurrency: 2 });
    await submit(1, { key: "a" });
    await run((await submit(0, { key: "a" })).result());
    assert.deepEqual(
      seen.keys.map((key) => key === seen.keys[0]),
      [true, true, false],
    );
  });
}

for (const limit of ["runMs", "heartbeatMs"]) {
  test(`${limit} does not count a backoff, and applies after it`, async () => {
    const { resultOf } = setUpHandler();
    const seen: string[] = [];
    const handler = (_, task) =>
      task.step("call", ({ attempt }) => {
        if (seen.push(`${task.attempt}.${attempt}`) === 1) throw new Error("503");
        return seen.length === 2 ? never() : null;
      });
    await resultOf(handler, { retry: () => 5_000, [limit]: 1_000 });
    assert.deepEqual(seen, ["1.1", "1.2", "2.2"]);
  });
}

test("a cancellation and a deadline end a backoff, and free the limiter", async () => {
  const { submit, states, run, world } = setUp({ slots: 1, options: { deadlineMs: 3_000 } });
  const cancelled = await submit(1);
  await run(cancelled.cancel());
  const late = await submit(1);
  await world.advance(3_000);
  assert.deepEqual(await states(cancelled, late, await submit(0)), ["cancelled", "failed", "done"]);
});

for (const stop of ["drain", "pause"]) {
  test(`${stop}() hands a backoff to another worker, which keeps its time and key`, async () => {
    const { submit, states, run, world, worker, define, handler, seen } = setUp({ slots: 1 });
    const tasks = [await submit(1), await submit(0)];
    await run(worker[stop]({ timeoutMs: 1_000 }));
    define(handler).start();
    await world.advance(5_000);
    assert.equal(seen.keys.length, 2);
    await world.advance(6_000);
    assert.deepEqual([await states(...tasks), seen.keys.slice(2)], [["done", "done"], [seen.keys[0]]]);
  });
}

test("a longer backoff suspends the task", async () => {
  const { submit, run, worker, seen } = setUp({ options: { steps: { localBackoffMs: 9_000 } } });
  const task = await submit(1);
  assert.deepEqual(worker.running, []);
  await run(task.result());
  assert.equal(seen.runs, 2);
});

test("without retryWithinLimits, unavailable() frees the limiter around its step, and starts no compensation", async () => {
  const { start, world, timeline, run, warnings } = setUpHandler();
  const limit = limiter(1);
  let [calls, undone] = [0, 0];
  const call = () => (++calls < 4 ? unavailable("down") : "ok");
  const handler = (_, task) =>
    Promise.all(["a", "b"].map((name) => limit(() => task.step(name, call)))).catch(() =>
      task.step("undo", () => ++undone),
    );
  const { task } = await start(handler, { steps: { retryWithinLimits: false } });
  await world.advance(60_000);
  assert.deepEqual([await timeline(task), undone], [["a done", "b done"], 0]);
  assert.deepEqual(await run(task.result()), ["ok", "ok"]);
  assert.deepEqual(
    warnings().filter((text) => !/^QUORATE_WORKER_(UN)?AVAILABLE /.test(text)),
    [],
  );
});

test("a worker holds a bounded number of tasks, and warns at the limit", async () => {
  const { type, worker, run, world, warnings } = setUp({ concurrency: 50, options: { retry: () => 30_000 } });
  await run(type.submitAll(Array.from({ length: MAX_PARKED_RUNS + 60 }, () => ({ input: 1 }))));
  await world.advance(20_000);
  assert.equal(worker.running.length, MAX_PARKED_RUNS + 50);
  assert.match(warnings().join(), /1000 tasks with \d+ bytes wait/);
  await world.advance(60_000);
  assert.equal(worker.counts.done, MAX_PARKED_RUNS + 60);
});
