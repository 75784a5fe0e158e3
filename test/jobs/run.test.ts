/** Tests `type.run()`, and the start of a lone child in its parent's process, on the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../src/client/kv/requests.ts";
import { NonRetryableError } from "../../src/work/handlers/non-retryable.ts";
import { SharedLimit } from "../../src/work/handlers/shared-limit.ts";
import { addClient } from "./program.ts";

class World extends MemoryWorld {
  /** The input of each run of a job, and "local" if it was stored and claimed in one revision. */
  readonly runs: string[] = [];

  /** Returns a client with an idle worker of the type "job", which sleeps if its input is a number. */
  async worker(typeOptions = {}, options = {}) {
    const client = addClient(this);
    const handle = async (input: string | number, task) => {
      const range = prefixRange("task/job//m/");
      const { kvs } = this.server.keyspace.range(rangeRequest(range.key, range));
      const isLocal = kvs.some(({ createRevision }) => createRevision === Number(task.fence));
      this.runs.push(isLocal ? `${input} local` : `${input}`);
      if (input === "fail") throw new NonRetryableError("planned");
      if (typeof input === "number") await client.sleep(input);
      return input;
    };
    const job = client.q.tasks.define("job", handle, typeOptions);
    const worker = job.start({ concurrency: 4, ...options }).on("failed", () => undefined);
    await this.runUntil(client.q.queue("other").send(""));
    await this.advance(100);
    return { ...client, job, worker, run: (input, given?) => this.runUntil(job.run(input, given)) };
  }

  /** Runs a workflow beside a worker of "job". */
  async parent(handler, typeOptions = {}, submitOptions = {}, options = {}) {
    const { q, job } = await this.worker();
    const parent = q.tasks.define("parent", (_: null, task) => handler(task, job), typeOptions);
    parent.start(options);
    return await this.runUntil(parent.run(null, submitOptions));
  }
}

test("run() starts a task on the client's worker with two writes, and submit() still takes the queue", async (t) => {
  const world = new World();
  const { run, job, store } = await world.worker();
  await run("a");
  const calls = [t.mock.method(store, "txn"), t.mock.method(store, "range"), t.mock.method(store, "watch")];
  assert.equal(await run("b"), "b");
  assert.deepEqual(
    calls.map(({ mock }) => mock.callCount()),
    [2, 0, 0],
  );
  await world.runUntil(job.submit("c").then((task) => task.result()));
  assert.deepEqual(world.runs, ["a local", "b local", "c"]);
});

test("run() takes the queue without a worker of its client, or without a free handler", async () => {
  const world = new World();
  const { job, run } = await world.worker({}, { concurrency: 1 });
  assert.equal(await world.runUntil(addClient(world).q.tasks.type("job").run("a")), "a");
  await world.advance(100);
  const long = job.run(500);
  await world.advance(100);
  assert.deepEqual([await run("b"), await world.runUntil(long)], ["b", 500]);
  assert.deepEqual(world.runs, ["a", "500 local", "b"]);
});

for (const [name, typeOptions, options, given] of [
  ["a type's limit", { perType: { concurrency: 1 } }],
  ["a key's limit", { perKey: { concurrency: 1 } }, {}, { key: "k" }],
  ["a shared limit", {}, { sharedLimit: new SharedLimit({ concurrency: 1 }) }],
  ["a single attempt", { attempts: 1 }],
  ["a delay", {}, {}, { delayMs: 50 }],
] as const) {
  test(`run() takes the queue with ${name}`, async () => {
    const world = new World();
    assert.equal(await (await world.worker(typeOptions, options)).run("a", given), "a");
    assert.deepEqual(world.runs, ["a"]);
  });
}

test("run() takes the queue to a batch worker", async () => {
  const world = new World();
  const type = addClient(world).q.tasks.type<number, number>("batch");
  const sizes: number[] = [];
  type.workBatch((tasks) => {
    sizes.push(tasks.length);
    for (const task of tasks) task.complete(task.input);
  });
  await world.advance(100);
  assert.deepEqual(await world.runUntil(Promise.all([type.run(1), type.run(2)])), [1, 2]);
  assert.deepEqual(sizes, [2]);
});

test("run() waits while the type is paused", async () => {
  const world = new World();
  const { job } = await world.worker();
  await world.runUntil(addClient(world).q.tasks.type("job").pause());
  const result = job.run("a");
  await world.advance(5_000);
  assert.deepEqual(world.runs, []);
  await world.runUntil(job.resume());
  assert.equal(await world.runUntil(result), "a");
});

test("run() reports a failure and a bad option, and an ID gives the first task's result", async () => {
  const world = new World();
  const { run } = await world.worker();
  await assert.rejects(run("fail"), { code: "TASK_FAILED" });
  await assert.rejects(run("a", { timeout: 5 }), { code: "INVALID_ARGUMENT", message: /^tasks\.run/ });
  assert.deepEqual([await run("a", { id: "1" }), await run("b", { id: "1" })], ["a", "a"]);
  assert.deepEqual(world.runs, ["fail local", "a local"]);
});

test("timeoutMs covers the submission and the wait, and the task continues", async () => {
  const world = new World();
  const { run, job, store } = await world.worker();
  store.faults.latencyMs = () => 200;
  const from = store.clock.now();
  const error = await run(5_000, { timeoutMs: 1_000 }).catch((thrown) => thrown);
  assert.deepEqual([error.code, error.retryable, Math.round(store.clock.now() - from)], ["TIMEOUT", false, 1_000]);
  assert.match(error.message, /no result within 1000 ms; .* is not cancelled/);
  assert.equal(await world.runUntil(job.handle(error.taskId).result()), 5_000);
});

test("a call with an ID can be repeated after a timeout, and the task runs once", async () => {
  const world = new World();
  const { run } = await world.worker();
  for (const timeoutMs of [0, 100])
    await assert.rejects(run(5_000, { id: "1", timeoutMs }), { code: "TIMEOUT", retryable: true, taskId: "1" });
  assert.deepEqual([await run(5_000, { id: "1" }), await run(5_000, { id: "1", timeoutMs: 0 })], [5_000, 5_000]);
  assert.equal(world.runs.length, 1);
});

test("a signal ends the wait but not the task, and one that is aborted already submits nothing", async () => {
  const world = new World();
  const { run, job, store } = await world.worker();
  await assert.rejects(
    run("a", { signal: AbortSignal.abort() }),
    (error: { code: string }) => error.code === "ABORTED" && !("taskId" in error),
  );
  const controller = new AbortController();
  store.clock.after(100, () => controller.abort("enough"));
  await assert.rejects(run(1_000, { id: "1", signal: controller.signal }), {
    code: "ABORTED",
    cause: "enough",
    taskId: "1",
  });
  assert.equal(await world.runUntil(job.handle("1").result()), 1_000);
  assert.deepEqual(world.runs, ["1000 local"]);
});

test("another worker takes over a task whose caller has crashed", async () => {
  const world = new World();
  const { job, process } = await world.worker();
  job.run(1_000, { id: "1" }).catch(() => undefined);
  await world.advance(100);
  process.kill();
  assert.equal(await (await world.worker()).run(1_000, { id: "1" }), 1_000);
  assert.deepEqual(world.runs, ["1000 local", "1000"]);
});

const inTurn = async (task, job) => [await task.call("a", job, "a"), await task.call("b", job, "b")];

test("children in turn start in their parent's process", async () => {
  const world = new World();
  assert.deepEqual(await world.parent(inTurn), ["a", "b"]);
  assert.deepEqual(world.runs, ["a local", "b local"]);
});

for (const [name, handler] of Object.entries({
  "a fan-out": (task, job) => Promise.all(["a", "b"].map((input) => task.call(input, job, input))),
  "a fan-out of async functions": (task, job) =>
    Promise.all(["a", "b"].map(async (input) => await task.call(input, job, input))),
  spawn: async (task, job) => [
    await (await task.spawn("a", job, "a")).result(),
    await (await task.spawn("b", job, "b")).result(),
  ],
})) {
  test(`the children of ${name} take the queue`, async () => {
    const world = new World();
    assert.deepEqual(await world.parent(handler), ["a", "b"]);
    assert.deepEqual(world.runs.toSorted(), ["a", "b"]);
  });
}

for (const [name, ...options] of [
  ["in its last attempt", { attempts: 1 }],
  ["under a type's concurrency", { perType: { concurrency: 1 } }],
  ["under a type's rate", { perType: { rate: { limit: 100, windowMs: 1_000 } } }],
  ["under a key's concurrency", { perKey: { concurrency: 1 } }, { key: "k" }],
  ["under a key's rate", { perKey: { rate: { limit: 100, windowMs: 1_000 } } }, { key: "k" }],
  ["under a shared limit", {}, {}, { sharedLimit: new SharedLimit({ concurrency: 1 }) }],
] as const) {
  test(`the children of a parent ${name} take the queue`, async () => {
    const world = new World();
    assert.deepEqual(await world.parent(inTurn, ...options), ["a", "b"]);
    assert.deepEqual(world.runs, ["a", "b"]);
  });
}

test("cancelling a parent aborts the child that has started in its process", async () => {
  const world = new World();
  const { q, job } = await world.worker();
  const parent = q.tasks.define("parent", (_: null, task) => task.call("a", job, 1_000));
  parent.start();
  const result = assert.rejects(parent.run(null, { id: "1" }), { code: "TASK_CANCELLED" });
  await world.advance(50);
  await world.runUntil(parent.handle("1").cancel());
  await world.runUntil(result);
  await world.advance(5_000);
  assert.deepEqual([world.runs, (await world.runUntil(job.counts())).cancelled], [["1000 local"], 1]);
});
