import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient, type TestClient } from "./program.ts";

test("another client runs a task, and the submitter receives its result", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const double = two.q.tasks.define("double", (n: number) => n * 2);
  const worker = double.start({ concurrency: 4 });
  const submitting = one.q.tasks.type<number, number>("double");
  const tasks = await world.runUntil(Promise.all([1, 2, 3].map((n) => submitting.submit(n))));
  const results = await world.runUntil(Promise.all(tasks.map((task) => task.result())));
  assert.deepEqual(results, [2, 4, 6]);
  assert.equal(
    await world.runUntil(
      two.q.tasks
        .type<number, number>("double")
        .handle(tasks[1]?.id ?? "")
        .result(),
    ),
    4,
  );
  assert.deepEqual(await world.runUntil(submitting.length()), { blocked: 0, waiting: 0, running: 0 });
  await world.runUntil(worker.drain());
});

test("submitting the same ID again creates no new task, even after the task has finished", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  let runs = 0;
  const type = q.tasks.define("count", () => ++runs);
  const worker = type.start();
  const [first, second] = await world.runUntil(
    Promise.all([type.submit(null, { id: "a/1" }), type.submit(null, { id: "a/1" })]),
  );
  assert.deepEqual(
    [first?.duplicate, second?.duplicate].toSorted((a, b) => Number(a) - Number(b)),
    [false, true],
  );
  assert.equal(await world.runUntil(first?.result() ?? Promise.resolve(0)), 1);
  const third = await world.runUntil(type.submit(null, { id: "a/1" }));
  assert.deepEqual([third.duplicate, await world.runUntil(third.result())], [true, 1]);
  await world.runUntil(worker.drain());
});

test("another worker resumes from the last checkpoint, and the paused worker's writes are fenced", async () => {
  const world = new MemoryWorld();
  const clients = [addClient(world), addClient(world)];
  const steps: string[] = [];
  const lateErrorCodes: (string | undefined)[] = [];
  const workers = clients.map(({ q, sleep }, at) =>
    q.tasks
      .define<string, number, { done: number }>("walk", async (_, context) => {
        let { done } = context.state ?? { done: 0 };
        while (done < 6) {
          await sleep(300);
          done += 1;
          try {
            await context.guard.put("walked", `${at}:${done}`);
            await context.checkpoint({ done });
          } catch (error) {
            lateErrorCodes.push((error as { code?: string }).code);
            throw error;
          }
          steps.push(`${at}:${done}`);
          await context.progress(done / 6);
          if (done === 3 && context.attempt === 1) (clients[at] as TestClient).process.pause();
        }
        context.effect("effect", `${at}`);
        return done;
      })
      .start(),
  );
  const watcher = addClient(world);
  const task = await world.runUntil(watcher.q.tasks.type<string, number>("walk").submit("north"));
  const reported: unknown[] = [];
  const watchingProgress = (async () => {
    for await (const value of task.progress()) reported.push(value);
  })();
  assert.equal(await world.runUntil(task.result()), 6);
  await world.runUntil(watchingProgress);
  for (const { process } of clients) process.resume();
  await world.advance(10_000);
  const owners = steps.map((step) => step[0]);
  assert.equal(steps.length, 6, steps.join());
  assert.notEqual(owners[0], owners[5]);
  assert.equal(await world.runUntil(watcher.q.kv.get("effect")).then((entry) => entry?.value), owners[5]);
  assert.ok(reported.length >= 3);
  assert.ok(
    lateErrorCodes.every((code) => code === "SESSION_LOST" || code === "FENCED"),
    lateErrorCodes.join(),
  );
  const status = await world.runUntil(task.status());
  assert.deepEqual([status.state, status.state === "done" && status.attempts], ["done", 2]);
  assert.equal(await world.runUntil(watcher.q.kv.count({ prefix: "task/walk//h/" })), 0);
  await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
});

test("a waiting task is cancelled immediately, and a running task is cancelled through its signal", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const type = q.tasks.define("sleep", async (_: null, { signal }) => {
    await new Promise<void>((done) => signal.addEventListener("abort", () => done()));
  });
  const waiting = await world.runUntil(type.submit(null));
  assert.equal((await world.runUntil(waiting.status())).state, "waiting");
  assert.equal(await world.runUntil(waiting.cancel()), true);
  await assert.rejects(world.runUntil(waiting.result()), { code: "TASK_CANCELLED" });
  assert.equal(await world.runUntil(waiting.cancel()), false);
  const worker = type.start({ concurrency: 2 });
  const running = await world.runUntil(type.submit(null));
  await world.advance(200);
  assert.equal((await world.runUntil(running.status())).state, "running");
  assert.equal(await world.runUntil(running.cancel()), true);
  await assert.rejects(world.runUntil(running.result()), { code: "TASK_CANCELLED" });
  const delayed = await world.runUntil(type.submit(null, { delayMs: 2_000 }));
  await world.runUntil(delayed.cancel());
  await assert.rejects(world.runUntil(delayed.result()), { code: "TASK_CANCELLED" });
  assert.equal(await world.runUntil(q.kv.count({ prefix: "task/sleep//g/" })), 0);
  await world.runUntil(worker.drain());
});

test("status() reports a task as done, not waiting, if it finishes during the call", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const task = await world.runUntil(one.q.tasks.type<number, number>("double").submit(2));
  const worker = two.q.tasks.define("double", (n: number) => n * 2).start();
  const txn = one.store.txn.bind(one.store);
  one.store.txn = async (request, options) => {
    if (request.success.length > 1) await task.result();
    return await txn(request, options);
  };
  assert.deepEqual(await world.runUntil(task.status()), { state: "done", stage: "done", attempts: 1, result: 4 });
  await world.runUntil(worker.drain());
});

test("a failed attempt is retried, and the task fails after its last attempt", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const type = q.tasks.define(
    "flaky",
    (failures: number, { attempt }) => {
      if (attempt <= failures) throw new Error(`attempt ${attempt}`);
      return attempt;
    },
    { attempts: 3, retry: { baseMs: 50 } },
  );
  const worker = type.start();
  const good = await world.runUntil(type.submit(2));
  assert.equal(await world.runUntil(good.result()), 3);
  const bad = await world.runUntil(type.submit(3));
  await assert.rejects(world.runUntil(bad.result()), { code: "TASK_FAILED", message: /attempt 3/ });
  await world.runUntil(worker.drain());
});

test("a task that is waiting for a retry reports why its last attempt failed", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const fail = (): never => {
    throw new Error("no paper");
  };
  const worker = q.tasks.define("print", fail, { retry: { baseMs: 60_000 } }).start();
  const task = await world.runUntil(q.tasks.type("print").submit(null, { id: "a" }));
  await world.advance(1_000);
  const waits = { state: "waiting", stage: "backingOff", reason: "Error: no paper" } as const;
  assert.deepEqual(await world.runUntil(task.status()), { ...waits, attempts: 1, progress: null });
  const { value } = await world.runUntil(q.tasks.type("print").list().next());
  const { submittedAt } = await world.runUntil(task.status({ details: true }));
  assert.deepEqual(value, { ...waits, type: "print", id: "a", submittedAt });
  await world.runUntil(worker.drain());
});

test("a worker does not start a task whose claim was lost while another handler blocked the event loop", async () => {
  const world = new MemoryWorld();
  const { q, rate } = addClient(world);
  const started: number[] = [];
  const type = q.tasks.define("job", (n: number) => {
    started.push(n);
    // Simulate a handler that blocks the event loop for a minute.
    if (started.length === 1) rate.jump(60_000);
    return n;
  });
  const tasks = await world.runUntil(Promise.all([1, 2].map((n) => type.submit(n))));
  const worker = type.start({ concurrency: 2 });
  assert.deepEqual(await world.runUntil(Promise.all(tasks.map((task) => task.result()))), [1, 2]);
  assert.equal(started.length, 3, started.join());
  await world.runUntil(worker.drain());
});

test("a task that crashes its workers fails, and the other tasks that they held complete", async () => {
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.type<number, number>("job");
  const tasks = await world.runUntil(Promise.all([1, 2, 0, 3].map((n) => type.submit(n))));
  const results = Promise.allSettled(tasks.map((task) => task.result()));
  for (let starts = 0; starts < 7; starts++) {
    const { q, process, sleep } = addClient(world);
    const work = async (n: number): Promise<number> => {
      if (n === 0) process.kill();
      await sleep(20);
      return n;
    };
    q.tasks.define("job", work).start({ concurrency: 4 });
    await world.advance(10_000);
  }
  const values = (await world.runUntil(results)).map((one) =>
    one.status === "fulfilled" ? one.value : one.reason.code,
  );
  assert.deepEqual(values, [1, 2, "TASK_FAILED", 3]);
});

test("queue, heartbeat, start and run timeouts each fail the task", async () => {
  const world = new MemoryWorld();
  const { q, sleep } = addClient(world);
  const type = q.tasks.define(
    "slow",
    async (mode: "hangs" | "beats" | "checks", context) => {
      for (let at = 0; at < 40; at++) {
        await sleep(mode === "hangs" ? 100_000 : 100);
        if (mode === "checks") await context.checkpoint(at);
      }
      return mode;
    },
    { attempts: 1, heartbeatMs: 1_000, runMs: 5_000 },
  );
  const late = await world.runUntil(type.submit("checks", { queueMs: 500 }));
  const inTime = await world.runUntil(type.submit("checks", { queueMs: 60_000 }));
  await world.advance(4_000);
  const worker = type.start({ concurrency: 3 });
  await assert.rejects(world.runUntil(late.result()), { code: "TASK_FAILED", message: /queue timeout/ });
  assert.equal(await world.runUntil(inTime.result()), "checks");
  const [hangs, checks] = await world.runUntil(Promise.all([type.submit("hangs"), type.submit("checks")]));
  await assert.rejects(world.runUntil(hangs?.result() ?? Promise.resolve("")), { message: /heartbeat timeout/ });
  assert.equal(await world.runUntil(checks?.result() ?? Promise.resolve("")), "checks");
  const starting = q.tasks.define(
    "starting",
    async (waitMs: number, context) => {
      await sleep(waitMs);
      context.heartbeat();
      await sleep(3_000);
      context.heartbeat();
    },
    { attempts: 1, startMs: 1_000, heartbeatMs: 5_000 },
  );
  const third = starting.start({ concurrency: 2 });
  const [quick, never] = await world.runUntil(Promise.all([starting.submit(500), starting.submit(2_000)]));
  assert.equal(await world.runUntil(quick?.result() ?? Promise.reject(new Error())), null);
  await assert.rejects(world.runUntil(never?.result() ?? Promise.resolve()), { message: /start timeout/ });
  const long = q.tasks.define("long", () => sleep(10_000), { attempts: 1, runMs: 500 });
  const other = long.start();
  const task = await world.runUntil(long.submit(null));
  await assert.rejects(world.runUntil(task.result()), { message: /run timeout/ });
  await world.runUntil(Promise.all([worker.drain(), third.drain(), other.drain()]));
});

test("drain() lets running tasks finish and starts no new ones; if it times out, it releases the running tasks without using an attempt", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const type = one.q.tasks.define("job", async (ms: number) => {
    await one.sleep(ms);
    return "one";
  });
  const worker = type.start({ concurrency: 1 });
  const first = await world.runUntil(type.submit(800));
  await world.advance(100);
  const second = await world.runUntil(type.submit(60_000));
  await world.runUntil(worker.drain());
  assert.equal(await world.runUntil(first.result()), "one");
  assert.equal((await world.runUntil(second.status())).state, "waiting");
  const impatient = type.start();
  await world.advance(1_500);
  await assert.rejects(world.runUntil(impatient.drain({ timeoutMs: 500 })), { code: "TIMEOUT" });
  const other = two.q.tasks.define("job", (_: number, { attempt }) => `two, ${attempt}`).start();
  assert.equal(await world.runUntil(second.result()), "two, 1");
  await world.runUntil(other.drain());
});

test("the next worker resumes from the checkpoint of a task that was released when drain() timed out", async () => {
  for (const options of [{ attempts: 1, onShutdown: "requeue" }, { attempts: 2 }] as const) {
    const world = new MemoryWorld();
    const [one, two] = [addClient(world), addClient(world)];
    const slow = one.q.tasks.define<null, string, string>(
      "job",
      async (_, context) => {
        await context.checkpoint("half of it");
        await one.sleep(60_000);
        return "one";
      },
      options,
    );
    const worker = slow.start();
    const task = await world.runUntil(slow.submit(null));
    await world.advance(1_500);
    await assert.rejects(world.runUntil(worker.drain({ timeoutMs: 500 })), { code: "TIMEOUT" });
    const other = two.q.tasks.define<null, string, string>("job", (_, { state }) => `from ${state}`, options).start();
    assert.equal(await world.runUntil(task.result()), "from half of it");
    await world.runUntil(other.drain());
  }
});

test("no handler starts after drain(), even if its task was claimed and is loading its checkpoint", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const type = one.q.tasks.define("job", () => "one", { attempts: 1 });
  const task = await world.runUntil(type.submit(null));
  // Version 0.1 left a checkpoint without an attempt count when it handed such a task back.
  await world.runUntil(one.q.kv.put(`task/job//h/${task.id}`, "7"));
  const loading = Promise.withResolvers<void>();
  const loaded = Promise.withResolvers<void>();
  const { store } = one.q;
  const range = store.range.bind(store);
  store.range = async (request, options) => {
    if (request.key.includes(`/h/${task.id}`)) {
      loading.resolve();
      await loaded.promise;
    }
    return await range(request, options);
  };
  const worker = type.start();
  await world.runUntil(loading.promise);
  const drained = worker.drain();
  loaded.resolve();
  await world.runUntil(drained);
  const other = two.q.tasks.define("job", (_, { attempt, state }) => ["two", attempt, state], { attempts: 1 }).start();
  assert.deepEqual(await world.runUntil(task.result()), ["two", 1, 7]);
  await world.runUntil(other.drain());
});

test("tasks are distributed to workers with free capacity", async () => {
  const world = new MemoryWorld();
  const clients = [1, 2, 3].map(() => addClient(world));
  const counts = [0, 0, 0];
  const workers = clients.map(({ q, sleep }, at) =>
    q.tasks
      .define("job", async () => {
        // The first worker is slow, and must not hold tasks that the others could run.
        await sleep(at === 0 ? 2_000 : 20);
        counts[at] = (counts[at] ?? 0) + 1;
      })
      .start({ concurrency: 2 }),
  );
  await world.advance(1_500);
  const type = addClient(world).q.tasks.type<null, void>("job");
  const tasks = await world.runUntil(Promise.all(Array.from({ length: 90 }, () => type.submit(null))));
  const began = world.timeline.now;
  await world.runUntil(Promise.all(tasks.map((task) => task.result())));
  assert.ok(world.timeline.now - began < 5_000, `${world.timeline.now - began} ms`);
  assert.ok((counts[1] ?? 0) > 20 && (counts[2] ?? 0) > 20, counts.join());
  await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
});

test("workers register their concurrency, and workers with higher concurrency run more tasks", async () => {
  const world = new MemoryWorld();
  const capacities = [1, 4, 16];
  const clients = capacities.map(() => addClient(world));
  const counts = [0, 0, 0];
  const workers = clients.map(({ q, sleep }, at) =>
    q.tasks
      .define("weighed", async () => {
        counts[at] = (counts[at] ?? 0) + 1;
        await sleep(100);
      })
      .start({ concurrency: capacities[at] ?? 1 }),
  );
  await world.advance(1_500);
  const { q } = addClient(world);
  const registered: number[] = [];
  const scan = async (): Promise<void> => {
    for await (const { value } of q.kv.range({ prefix: "task/weighed//u/" })) registered.push(Number(value));
  };
  await world.runUntil(scan());
  assert.deepEqual(
    registered.toSorted((a, b) => a - b),
    capacities,
  );
  const type = q.tasks.type<null, void>("weighed");
  const began = world.timeline.now;
  const tasks = await world.runUntil(Promise.all(Array.from({ length: 420 }, () => type.submit(null))));
  await world.runUntil(Promise.all(tasks.map((task) => task.result())));
  // With a total concurrency of 21, the 420 tasks need 20 rounds of 100 ms.
  assert.ok(world.timeline.now - began < 4_000, `${world.timeline.now - began} ms`);
  const [small = 0, middle = 0, large = 0] = counts;
  assert.ok(small >= 5 && middle > 2 * small && large > 2 * middle, counts.join());
  await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
});
