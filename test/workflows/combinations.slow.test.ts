/** Tests the options and methods of workflows in combination. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { onWrite, puts } from "./store-faults.ts";

const failOnce = ({ attempt }) => (attempt === 1 ? Promise.reject(new Error("unavailable")) : attempt);
const backoffOf = (ms: number) => ({ attempts: 2, retry: () => ms });

for (const limit of ["heartbeatMs", "runMs"]) {
  test(`a short backoff does not exceed ${limit}`, async () => {
    const { resultOf } = setUpHandler();
    const handler = (_, task) => task.step("a", failOnce, backoffOf(900));
    assert.equal(await resultOf(handler, { attempts: 1, [limit]: 500 }), 2);
  });
}

test("the long backoff of a step that its handler has not awaited holds no worker", async () => {
  const { start, world, run, warnings } = setUpHandler();
  const handler = (_, task) => {
    void task.step("a", failOnce, backoffOf(400_000));
    return "returned";
  };
  const { task } = await start(handler, { attempts: 1, heartbeatMs: 10_000 });
  await world.advance(5_000);
  assert.equal((await run(task.status())).state, "waiting");
  assert.equal(await run(task.result()), "returned");
  assert.equal((await run(task.status({ details: true }))).steps[0].state, "done");
  assert.deepEqual(warnings(), []);
});

test("a drain ends the short backoffs of a step that its handler has not awaited", async () => {
  const { start, world, run, store } = setUpHandler();
  let lastAt = 0;
  const fail = () => {
    lastAt = store.clock.now();
    throw new Error("unavailable");
  };
  const { worker, task } = await start((_, task) => void task.step("a", fail, { attempts: 50, retry: () => 700 }));
  await world.advance(1_000);
  const endsAt = store.clock.now() + 1_000;
  await run(worker.drain({ timeoutMs: 1_000 }));
  await world.advance(3_000);
  assert.ok(lastAt <= endsAt, `an attempt started ${lastAt - endsAt} ms after the drain's timeout`);
  assert.equal((await run(task.status())).state, "waiting");
});

test("a message that arrives after continueWith is kept for the next run", async () => {
  const { start, world, run, pause } = setUpHandler();
  const { task } = await start(async (received, task) => {
    if (received !== null) return [...received, await task.receive("item", { timeoutMs: 1_000 })];
    const items = [];
    void task.receive("item").then((item) => items.push(item));
    void task.step("report", () => pause(2_000));
    return await task.continueWith([...items]);
  });
  await world.advance(1_000);
  await run(task.send("item", "a"));
  assert.deepEqual(await run(task.result()), ["a"]);
});

test("the copy of an error with private fields can be read in a replay", async () => {
  class HttpError extends Error {
    #status = 503;
    get status() {
      return this.#status;
    }
  }
  const { resultOf } = setUpHandler();
  const result = await resultOf(async (_, task) => {
    const error = await task.step("a", () => Promise.reject(new HttpError("down"))).catch((error) => error);
    const line = `${error.message} ${error.status}`;
    await task.sleep("later", 10);
    return line;
  });
  assert.equal(result, "down 503");
});

test("queueMs does not apply to a continuation, which needs no input", async () => {
  const { define, run } = setUpHandler();
  const type = define(async (isFirst, task) => {
    await task.sleep("a", 10_000);
    return isFirst ? await task.continueWith() : "done";
  });
  type.start();
  assert.equal(await run((await run(type.submit(true, { queueMs: 3_000 }))).result()), "done");
});

test("retry() after a continuation keeps that run's steps, and repeats a step whose error was wrapped", async () => {
  const { start, run } = setUpHandler();
  const calls = [];
  let isDown = true;
  const { task, worker } = await start(async (input, task) => {
    await task.step("a", () => calls.push(input));
    if (input === null) await task.continueWith(1);
    const charge = ({ attempt }) => (isDown ? Promise.reject(new Error("down")) : attempt);
    return await task.step("b", charge, backoffOf(1)).catch((cause) => Promise.reject(new Error("wrapped", { cause })));
  });
  worker.on("failed", () => undefined);
  await assert.rejects(run(task.result()), /wrapped/);
  isDown = false;
  await run(task.retry());
  assert.deepEqual([await run(task.result()), calls], [1, [null, 1]]);
});

for (const options of [{}, { from: "child" }]) {
  test(`retry(${JSON.stringify(options)}) repeats a spawned child, which gets its message`, async () => {
    const { q, start, run, warnings } = setUpHandler();
    let isDown = true;
    const echo = async (_, task) => {
      const value = await task.receive("go", { timeoutMs: 5_000 });
      if (isDown) throw new Error("down");
      return value;
    };
    const type = q.tasks.define("echo", echo, { attempts: 1 });
    type.start().on("failed", () => undefined);
    const { task, worker } = await start(async (_, task) => {
      const child = await task.spawn("child", type, null);
      await child.send("go", "hello");
      return await child.result();
    });
    worker.on("failed", () => undefined);
    await assert.rejects(run(task.result()), /down/);
    isDown = false;
    await run(task.retry(options));
    assert.equal(await run(task.result()), "hello");
    assert.deepEqual(warnings(), []);
  });
}

test("a cancellation after retry({ from }) expects only the cleanup steps that are registered again", async () => {
  const { start, run, world, warnings } = setUpHandler();
  const undone = [];
  const handler = async (_, task) => {
    task.onCancel("a", () => undone.push("a"));
    await task.sleep("wait", 5_000);
    task.onCancel("b", () => undone.push("b"));
    await task.step("b", failOnce);
  };
  const { task, worker } = await start(handler, { attempts: 1 });
  worker.on("failed", () => undefined);
  await assert.rejects(run(task.result()), /unavailable/);
  await run(task.retry({ from: "wait" }));
  await world.advance(1_000);
  await run(task.cancel());
  await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
  assert.deepEqual([undone, warnings()], [["a"], []]);
});

test("a full stream fails its task at once, and keeps its entries", async () => {
  const { start, run } = setUpHandler();
  let runs = 0;
  const { task, worker } = await start((_, task) => {
    const fill = async (step) => {
      for (runs++; ;) await step.append("out", "x".repeat(250_000));
    };
    return task.step("fill", fill, { attempts: 3 }).catch(() => "caught");
  });
  worker.on("failed", () => undefined);
  await assert.rejects(run(task.result()), /68 entries.*continueWith/);
  const reader = task.stream("out", { after: 66 });
  assert.deepEqual([(await run(reader.next())).value.offset, runs], [67, 1]);
  await assert.rejects(run(reader.next()), { code: "TASK_FAILED" });
});

test("a burst of messages reaches a task that continues after each, in order and once", async () => {
  const { start, run } = setUpHandler();
  const sent = Array.from({ length: 25 }, (_, n) => n);
  const { task } = await start(async (received, task) => {
    const { winner, value } = await task.race({ item: task.receive("item"), idle: task.sleep("idle", 5) });
    const all = [...(received ?? []), ...(winner === "item" ? [value] : [])];
    await task.sleep("none", 0);
    return all.length === sent.length ? all : await task.continueWith(all);
  });
  await run(Promise.all(sent.map((n) => task.send("item", n))));
  assert.deepEqual(await run(task.result()), sent);
});

test("a stream reader misses nothing when its watches are cut and the history is compacted", async () => {
  const { start, run, world, name } = setUpHandler();
  const { task } = await start(async (_, task) => {
    for (;;) await task.append("out", await task.receive("item"));
  });
  const { q, store } = addClient(world);
  const reader = q.tasks.type(name).handle(task.id).stream("out");
  const first = reader.next();
  await world.advance(500);
  const watch = store.watch.bind(store);
  store.watch = (...args) => {
    const opened = watch(...args);
    store.faults.cutWatches();
    return opened;
  };
  store.faults.cutWatches();
  for (const item of ["a", "b"]) await run(task.send("item", item));
  await world.advance(1_000);
  world.server.compact();
  store.watch = watch;
  const entries = [await run(first), await run(reader.next())];
  const [last] = await run(Promise.all([reader.next(), task.send("item", "c")]));
  assert.deepEqual(
    [...entries, last].map(({ value }) => `${value.offset} ${value.value}`),
    ["1 a", "2 b", "3 c"],
  );
});

for (const outcome of ["lost", "applied", { lateMs: 1 }, { lateMs: 1_000 }] as const) {
  test(`a send with start delivers once after the unknown outcome ${JSON.stringify(outcome)}`, async () => {
    const { define, run, store } = setUpHandler();
    const type = define(async (input, task) => [
      input,
      await task.receive("item"),
      await task.receive("item", { timeoutMs: 3_000 }),
    ]);
    let isFirst = true;
    onWrite(store, (writes) => {
      if (!isFirst || !puts(writes, /totals$/)) return;
      isFirst = false;
      store.faults.nextWrites(outcome);
    });
    const task = type.handle("a");
    assert.deepEqual(await run(task.send("item", 2, { start: { input: 1 } })), { duplicate: false });
    type.start();
    assert.deepEqual([isFirst, await run(task.result())], [false, [1, 2, null]]);
  });
}
