import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../src/core.ts";
import { countKeysRead } from "../jobs/program.ts";
import { cachingFleet, collect } from "./run-cache-fixture.ts";
import { onWrite, puts } from "./store-faults.ts";

const LOOPS = {
  children: (task, { child }, n) => task.call("item", child, n),
  sleeps: (task, _, n) => task.sleep("pause", 30).then(() => n),
  timeouts: async (task, _, n) => (await task.receive("never", { timeoutMs: 30 })) ?? n,
  races: async (task, { child }, n) => await task.race([task.call("item", child, n), task.sleep("limit", 600_000)]),
};

const sumOf = (iteration) => async (count, task, tools) => {
  let sum = 0;
  for (let n = 1; n <= count; n++) sum += await iteration(task, tools, n);
  return sum;
};

for (const [name, iteration] of Object.entries(LOOPS)) {
  test(`a loop of ${name} is not replayed, and reads as many keys for each item however long it is`, async () => {
    const perItem = [];
    for (const count of [20, 100]) {
      const { run, runs, start, type } = cachingFleet(sumOf(iteration));
      const cost = countKeysRead(start().store);
      assert.equal(await run(type.submit(count).then((task) => task.result())), (count * (count + 1)) / 2);
      assert.equal(runs.length, 1);
      perItem.push(cost.keys / count);
    }
    assert.ok(perItem[1] <= 1.1 * perItem[0], `keys for each item: ${perItem.join(" and ")}`);
  });
}

for (const [where, options, submitOptions] of [
  ["a key", { perKey: { concurrency: 1 } }, { key: "k" }],
  ["a held key", { perKey: { concurrency: 1, holdWhileWaiting: true } }, { key: "k" }],
  ["a limit of its type", { perType: { concurrency: 1 } }, {}],
  ["one attempt", { attempts: 1 }, {}],
] as const) {
  test(`a task with ${where} continues from the cache`, async () => {
    const { run, runs, start, type } = cachingFleet(sumOf(LOOPS.children), { options });
    start();
    assert.equal(await run(type.submit(5, submitOptions).then((task) => task.result())), 15);
    assert.equal(runs.length, 1);
  });
}

test("a run continues from the cache after each message", async () => {
  const { run, runs, start, submit, send } = cachingFleet(collect);
  start();
  const task = await submit(3);
  for (const value of ["a", "b", "c"]) await send(task, value);
  assert.deepEqual([await run(task.result()), runs.length], [["a", "b", "c"], 1]);
});

test("a loop stays on one of three workers", async () => {
  const { world, run, runs, start, type, settle } = cachingFleet(sumOf(LOOPS.children));
  for (let n = 0; n < 3; n++) start().store.faults.latencyMs = () => 0.5 + 2 * world.random.fraction();
  await settle();
  assert.equal(await run(type.submit(100).then((task) => task.result())), 5_050);
  assert.equal(runs.length, 1);
});

test("a task that is due is not left to a busy worker that has its run", async () => {
  const handler = (isBlocker, task, { pause }) =>
    isBlocker ? task.step("block", () => pause(30_000)) : collect(1, task);
  const { world, run, runs, start, submit, settle } = cachingFleet(handler);
  for (let n = 0; n < 2; n++) start();
  await settle();
  const task = await submit(false, { affinity: "a" });
  await submit(true, { affinity: "a" });
  assert.equal(runs[1].client, runs[0].client);
  await run(task.send("m", "a"));
  await world.advance(200);
  assert.equal(runs.length, 3);
  assert.deepEqual(await run(task.result()), ["a"]);
});

test("a run is cached from 32 stored steps on", async () => {
  const { run, runs, start, submit, send } = cachingFleet(collect, { steps: 29 });
  start();
  const task = await submit(5);
  for (let n = 0; n < 5; n++) await send(task, n);
  assert.deepEqual(await run(task.result()), [0, 1, 2, 3, 4]);
  assert.deepEqual(
    runs.map(({ hasUnwound }) => hasUnwound),
    [false, false, true],
  );
});

test("a cached task is suspended in the store, and a crash of its worker costs it no attempt", async () => {
  const handler = async (count, task) => [await collect(count, task), task.attempt];
  const { run, runs, start, submit, send } = cachingFleet(handler, { options: { attempts: 1 } });
  const { worker, process } = start();
  const task = await submit(2);
  await send(task, "a");
  assert.deepEqual([(await run(task.status())).stage, worker.running, runs.length], ["suspended", [], 1]);
  process.kill();
  start();
  await send(task, "b");
  assert.deepEqual(await run(task.result()), [["a", "b"], 1]);
});

test("a busy run is replayed a minute after its last replay, and an idle one is evicted then", async () => {
  const { world, runs, start, submit, send, assertEvicted } = cachingFleet(collect);
  start();
  const task = await submit(1_000);
  for (let n = 0; n < 55; n++) await send(task, n);
  assert.deepEqual([runs.length, runs[0].task.signal.aborted], [1, false]);
  for (let n = 0; n < 10; n++) await send(task, n);
  assert.equal(runs.length, 2);
  assertEvicted(runs[0]);
  await world.advance(60_000);
  assertEvicted(runs[1]);
});

test("a run whose sleep outlasts that minute is not cached", async () => {
  const { runs, start, submit, assertEvicted } = cachingFleet((_, task) => task.sleep("long", 61_000));
  start();
  await submit();
  assertEvicted(runs[0]);
});

test("a full cache evicts the run that has waited longest, and does not take one that exceeds it", async () => {
  const handler = async (bytes, task) => (await task.step("large", () => "x".repeat(bytes))) && collect(2, task);
  const { run, runs, start, submit, send } = cachingFleet(handler, { limits: { maxBytes: 1_000_000 } });
  start();
  const tasks = [await submit(100_000), await submit(100_000)];
  await send(tasks[0], "a");
  tasks.push(await submit(100_000), await submit(400_000));
  assert.deepEqual(
    runs.map(({ task }) => task.signal.aborted),
    [false, true, false, true],
  );
  await send(tasks[1], "b");
  await send(tasks[1], "c");
  assert.deepEqual(await run(tasks[1].result()), ["b", "c"]);
});

for (const [concurrency, kept] of [
  [1, 16],
  [20, 20],
]) {
  test(`a worker of concurrency ${concurrency} keeps ${kept} runs, whose loops need no replay`, async () => {
    const { run, runs, start, submit, send, assertEvicted } = cachingFleet(collect, {
      steps: 1,
      limits: { minSteps: 1 },
    });
    start({ work: { concurrency } });
    const tasks = [];
    while (tasks.length < kept + 2) tasks.push(await submit(1));
    runs.slice(0, 2).forEach(assertEvicted);
    for (const task of tasks.slice(2)) await send(task, "a");
    assert.equal(runs.length, tasks.length);
    for (const task of tasks.slice(0, 2)) await send(task, "a");
    for (const task of tasks) assert.deepEqual(await run(task.result()), ["a"]);
  });
}

test("a worker caches more runs while memory is spare, and returns to 16 when it is not", async () => {
  const { runs, connect, start, submit, send } = cachingFleet(collect, { steps: 1, limits: { minSteps: 1 } });
  const client = connect();
  let isSpare = true;
  client.store.clock.hasSpareMemory = () => isSpare;
  start({ client });
  const tasks = [];
  while (tasks.length < 30) tasks.push(await submit(2));
  for (const task of tasks) await send(task, "a");
  assert.equal(runs.length, 30);
  isSpare = false;
  await submit(2);
  assert.equal(runs.filter(({ task }) => !task.signal.aborted).length, 16);
});

test("a run is not continued after another worker has held its task", async () => {
  const { run, runs, start, submit, send, settle, assertEvicted } = cachingFleet(collect);
  const first = start();
  const task = await submit(3);
  await run(first.worker.pause());
  const second = start();
  await send(task, "a");
  await run(second.worker.drain());
  assert.equal(runs[0].task.signal.aborted, false);
  first.worker.resume();
  await settle();
  await send(task, "b");
  await send(task, "c");
  assert.deepEqual([await run(task.result()), runs.length], [["a", "b", "c"], 3]);
  assertEvicted(runs[0]);
});

test("a rewind evicts the run, so its discarded results are not used", async () => {
  let quotes = 0;
  const handler = async (_, task) => [await task.step("quote", () => ++quotes), await task.receive("m")];
  const { run, runs, start, submit, send, assertEvicted } = cachingFleet(handler);
  start();
  const task = await submit();
  await run(task.rewind({ from: "quote", messages: "keep" }));
  await send(task, "a");
  assert.deepEqual(await run(task.result()), [2, "a"]);
  assertEvicted(runs[0]);
});

for (const how of ["retry", "reused ID"]) {
  test(`a ${how} does not continue a run that has stayed in the cache of another worker`, async () => {
    let quotes = 0;
    const handler = async (_, task) => {
      const quote = await task.step("quote", () => ++quotes);
      await task.receive("m");
      if (quote === 1) throw new NonRetryableError("too high");
      return quote;
    };
    const { run, runs, start, submit, send, assertEvicted } = cachingFleet(handler);
    const first = start();
    const task = await submit(null, { id: "a" });
    await run(first.worker.pause());
    const second = start();
    await send(task, "a");
    await assert.rejects(run(task.result()), /too high/);
    await run(second.worker.drain());
    if (how === "retry") await run(task.retry({ from: "quote" }));
    else await run(task.remove()).then(() => submit(null, { id: "a" }));
    await send(task, "b");
    first.worker.resume();
    assert.equal(await run(task.result()), 2);
    assertEvicted(runs[0]);
  });
}

test("wake() replays a cached run, even after a message that it does not wait for, or just before one that it does", async () => {
  const { run, runs, start, submit, send, settle, assertEvicted } = cachingFleet(collect);
  const { worker } = start();
  const task = await submit(2);
  await run(task.send("other", 1));
  await settle();
  assert.equal(await run(task.wake()), true);
  await settle();
  assert.equal(runs.length, 2);
  await run(worker.pause());
  await run(task.wake());
  await send(task, "a");
  worker.resume();
  await settle();
  assert.equal(runs.length, 3);
  for (const each of runs.slice(0, 2)) assertEvicted(each);
});

test("a cancellation evicts the run, and a replay runs the cleanups", async () => {
  const undone = [];
  const handler = async (count, task) => {
    for (let n = 0; n < count; n++) {
      task.onCancel("undo", () => void undone.push(n));
      await task.receive("m");
    }
  };
  const { run, runs, start, submit, send, assertEvicted } = cachingFleet(handler);
  start();
  const task = await submit(5);
  await send(task, "a");
  await run(task.cancel());
  await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
  assert.deepEqual([undone, runs.length], [[1, 0], 2]);
  assertEvicted(runs[0]);
});

const STOPS = {
  "drain()": ({ worker }) => worker.drain(),
  "close()": ({ q }) => q.close(),
  replace: async (client, start) => void start({ client, work: { replace: true } }),
};
for (const [name, stop] of Object.entries(STOPS)) {
  test(`${name} evicts the worker's runs`, async () => {
    const { run, runs, start, submit, settle, assertEvicted } = cachingFleet(collect);
    const client = start();
    await submit(1);
    assert.equal(runs[0].task.signal.aborted, false);
    await run(stop(client, start));
    await settle();
    assertEvicted(runs[0]);
  });
}

const USES = {
  progress: (task) => task.progress(1),
  checkpoint: (task) => task.checkpoint(1),
  guard: (task) => task.guard.put("key", "value"),
  log: (task) => task.log("late"),
  effect: (task) => task.effect("key", "value"),
  fence: (task) => task.fence,
  patched: (task) => task.patched("late"),
  onCancel: (task) => task.onCancel("late", () => undefined),
};
for (const [name, use] of Object.entries(USES)) {
  test(`a cached run that uses ${name} is evicted, and writes nothing`, async () => {
    const { run, runs, start, submit, settle, send, assertEvicted } = cachingFleet(collect);
    const { store } = start();
    const task = await submit(1);
    const written = [];
    onWrite(store, (writes) => void written.push(...writes.filter(({ key }) => /^(key|task\/w\/\/[^w])/.test(key))));
    await run(Promise.allSettled([use(runs[0].task)]));
    await settle();
    assertEvicted(runs[0]);
    assert.deepEqual(written, []);
    await send(task, "a");
    assert.deepEqual([await run(task.result()), runs.length], [["a"], 2]);
  });
}

test("a run that is evicted while its task is being started leaves the task to a replay, without using an attempt", async () => {
  const handler = async (_, task) => [await task.call("item", child, 7), task.attempt];
  const { run, runs, start, type, assertEvicted } = cachingFleet(handler, { limits: { stayMs: 0 } });
  const { store, q } = start();
  const child = q.tasks.type("child");
  let hasSuspended = false;
  onWrite(store, (writes) => {
    if (hasSuspended && runs.length === 1 && puts(writes, /^task\/w\/\/a\//) && !puts(writes, /\/\/c\//))
      runs[0].task.log("late");
    hasSuspended ||= puts(writes, /^task\/w\/\/d\//);
  });
  assert.deepEqual(await run(type.submit(null).then((task) => task.result())), [7, 1]);
  assert.equal(runs.length, 2);
  assertEvicted(runs[0]);
});

test("work outside steps after a hidden lost race still finishes", async () => {
  const handler = async (_, task, { pause }) => {
    await Promise.race([(async () => await task.receive("never"))(), task.sleep("limit", 1_000)]);
    await pause(100);
    return await task.step("charge", () => task.attempt);
  };
  const { run, start, submit } = cachingFleet(handler);
  start();
  assert.equal(await run((await submit()).result()), 1);
});

test("a handler that ends with its signal stays suspended after its eviction", async () => {
  const handler = (_, { receive, signal }) =>
    Promise.race([receive("never"), new Promise((_resolve, reject) => signal.addEventListener("abort", reject))]);
  const { world, run, runs, start, submit } = cachingFleet(handler);
  start();
  const task = await submit();
  assert.equal(runs[0].hasUnwound, false);
  await world.advance(120_000);
  assert.deepEqual([runs.length, runs[0].hasUnwound, (await run(task.status())).stage], [1, true, "suspended"]);
});

test("a lock that is granted to a cached run evicts it, and is released", async () => {
  const holds = [];
  const handler = async (_, task, { q }) => {
    const message = task.receive("m");
    void q
      .lock("l")
      .run(async (hold) => holds.push(hold) && (await message))
      .catch(() => undefined);
    return await task.receive("other");
  };
  const { run, runs, connect, start, submit, settle } = cachingFleet(handler);
  const { q } = connect();
  const hold = await run(q.lock("l").acquire());
  start();
  await submit();
  assert.equal(runs[0].task.signal.aborted, false);
  await run(hold.release());
  await settle();
  assert.deepEqual([runs[0].task.signal.aborted, holds[0].held], [true, false]);
});

test("a continued run writes under its new claim, and keeps its checkpoint, effects, outputs and log", async () => {
  const handler = async (count, task) => {
    const { guard } = task;
    const fences = [];
    for (let n = 0; n < count; n++) {
      await task.receive("m");
      fences.push(await task.step("fence", () => Number(task.fence)));
      await guard.put("guarded", `${n}`);
      await task.step("count", () => task.checkpoint((task.state ?? 0) + 1));
      await task.append("numbers", n);
      task.effect(`effect ${n}`, "done");
      task.log("round", n);
    }
    return [task.state, fences[0] < fences[1] && fences[1] < fences[2]];
  };
  const { run, runs, start, submit, send } = cachingFleet(handler);
  const { q } = start();
  const task = await submit(3);
  for (let n = 0; n < 3; n++) await send(task, n);
  assert.deepEqual([await run(task.result()), runs.length], [[3, true], 1]);
  assert.equal((await run(Array.fromAsync(q.kv.range({ prefix: "effect " })))).length, 3);
  assert.deepEqual(await run(Array.fromAsync(task.stream("numbers"), ({ value }) => value)), [0, 1, 2]);
  assert.deepEqual(
    (await run(task.logs())).lines.map(({ message }) => message),
    ["round 0", "round 1", "round 2"],
  );
});

test("runMs and heartbeatMs stop while a run is cached, and apply again when it continues", async () => {
  const handler = async (_, task, { pause }) => {
    await task.sleep("pause", 10_000);
    await task.sleep("pause", 10_000);
    await task.step("slow", () => pause(10_000));
  };
  for (const [options, error] of [
    [{ runMs: 3_000 }, /run/],
    [{ heartbeatMs: 3_000 }, /heartbeat/],
  ] as const) {
    const { run, runs, start, submit } = cachingFleet(handler, { options: { ...options, attempts: 1 } });
    start();
    const task = await submit();
    await assert.rejects(run(task.result()), error);
    const { steps } = await run(task.status({ details: true }));
    assert.deepEqual(
      [runs.length, steps.filter(({ kind, state }) => kind === "sleep" && state === "done").length],
      [1, 2],
    );
  }
});

test("the deadline fails a cached task with all its steps, which a retry keeps", async () => {
  let charges = 0;
  const handler = async (_, task) => [
    await task.receive("m"),
    await task.step("charge", () => ++charges),
    await task.receive("m"),
  ];
  const { run, runs, start, submit, send, assertEvicted } = cachingFleet(handler, { options: { deadlineMs: 10_000 } });
  start();
  const task = await submit();
  await send(task, "a");
  await assert.rejects(run(task.result()), /deadline/);
  assertEvicted(runs[0]);
  await run(task.retry());
  await send(task, "b");
  assert.deepEqual(await run(task.result()), ["a", 1, "b"]);
});

test("a run is not cached while a step is between its attempts", async () => {
  let calls = 0;
  const flaky = () => (++calls < 3 ? Promise.reject(new Error("busy")) : calls);
  const handler = (_, task) => task.step("flaky", flaky, { retry: { baseMs: 5_000, maxMs: 5_000 } });
  const { run, runs, start, submit } = cachingFleet(handler, {
    options: { perType: { rate: { limit: 10, windowMs: 1_000 } } },
  });
  start();
  assert.deepEqual([await run((await submit()).result()), runs.length], [3, 3]);
});

test("a run continues after the response to its suspension is lost", async () => {
  const { run, runs, start, submit, send } = cachingFleet(collect);
  const { store } = start();
  onWrite(store, (writes) => {
    if (puts(writes, /^task\/w\/\/d\//)) store.faults.nextWrites("applied");
  });
  const task = await submit(2);
  await send(task, "a");
  await send(task, "b");
  assert.deepEqual([await run(task.result()), runs.length], [["a", "b"], 1]);
});

test("a continued run can continue with a new input, and keeps the IDs of its messages", async () => {
  const handler = async (earlier, task) => {
    const messages = await collect(2, task);
    return earlier === null ? task.continueWith(messages) : [...earlier, ...messages];
  };
  const { run, runs, start, submit, settle } = cachingFleet(handler);
  start();
  const task = await submit();
  for (const id of ["a", "b", "a", "c", "d"]) await run(task.send("m", id, { id })).then(settle);
  assert.deepEqual([await run(task.result()), runs.length], [["a", "b", "c", "d"], 2]);
});
