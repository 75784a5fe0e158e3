/** Tests the eager start of tasks on the submitting client's worker, on the simulated clock. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../src/client/kv/requests.ts";
import type { RunningTaskHandler } from "../../src/work/tasks/run/workflow-context.ts";
import type { TaskWorkerOptions } from "../../src/work/tasks/worker/task-worker.ts";
import { addClient } from "./program.ts";

const never = () => new Promise<never>(() => undefined);

class World extends MemoryWorld {
  /** The input and attempt of each run, and "eager" if its task was stored and claimed in one revision. */
  readonly runs: string[] = [];

  stored(kind: string) {
    const range = prefixRange(`task/job//${kind}`);
    return this.server.keyspace.range(rangeRequest(range.key, range)).kvs;
  }

  submitter() {
    const client = addClient(this);
    return { ...client, type: client.q.tasks.type<string, unknown>("job", { attempts: 2, retry: { baseMs: 1 } }) };
  }

  /** Returns a client with an idle worker and an open session for submissions. */
  async worker(
    handler: RunningTaskHandler<string, unknown> = (input) => input,
    options: TaskWorkerOptions = { eagerStart: true },
  ) {
    const client = this.submitter();
    const worker = client.type.work((input, task) => {
      const isEager = this.stored("m/").some(({ createRevision }) => createRevision === Number(task.fence));
      this.runs.push(`${input} ${task.attempt}${isEager ? " eager" : ""}`);
      return handler(input, task);
    }, options);
    worker.on("failed", () => undefined);
    await this.runUntil(client.q.queue("other").send(""));
    await this.advance(100);
    const run = (input: string, given = {}) =>
      this.runUntil(client.type.submit(input, given).then((task) => task.result()));
    return { ...client, worker, run };
  }
}

test("an eager workflow takes one write for its start and its result, two for each step, and no read or watch", async (t) => {
  const world = new World();
  const result = { total: 3, note: undefined };
  const { run, store, worker } = await world.worker(async (_, task) => {
    await task.step("a", () => 1);
    await task.step("b", () => 2);
    return result;
  });
  await run("first");
  const calls = [t.mock.method(store, "txn"), t.mock.method(store, "range"), t.mock.method(store, "watch")];
  assert.deepEqual(await run("a"), { total: 3 });
  assert.deepEqual(
    calls.map(({ mock }) => mock.callCount()),
    [6, 0, 0],
  );
  assert.equal(worker.counts.done, 2);
  assert.deepEqual(
    ["m/", "c/", "a/"].flatMap((kind) => world.stored(kind)),
    [],
  );
});

test("a worker starts no task eagerly by default", async () => {
  const world = new World();
  await (await world.worker(undefined, {})).run("a");
  assert.deepEqual(world.runs, ["a 1"]);
});

test("each of more workers than partitions starts its own client's task", async () => {
  const world = new World();
  const clients = [];
  for (let n = 0; n < 17; n++) clients.push(await world.worker(() => n));
  for (const [n, { run }] of clients.entries()) assert.equal(await run("a"), n);
});

for (const options of [{ key: "k" }, { delayMs: 5 }, { affinity: "a" }, { attempts: 1 }]) {
  test(`a task with ${JSON.stringify(options)} goes through the queue`, async () => {
    const world = new World();
    await (await world.worker()).run("a", options);
    assert.deepEqual(world.runs, ["a 1"]);
  });
}

test("a duplicate does not run, and leaves the handler free", async () => {
  const world = new World();
  const { run } = await world.worker();
  assert.deepEqual([await run("a", { id: "1" }), await run("b", { id: "1" }), await run("c")], ["a", "a", "c"]);
  assert.deepEqual(world.runs, ["a 1 eager", "c 1 eager"]);
});

test("concurrent submissions start by priority", async () => {
  const world = new World();
  const { type } = await world.worker();
  await world.runUntil(Promise.all([type.submit("low", { priority: 9 }), type.submit("high", { priority: 0 })]));
  await world.advance(100);
  assert.deepEqual(world.runs, ["high 1", "low 1"]);
});

test("a pause or a waiting task that the worker has not seen yet prevents an eager start", async () => {
  for (const isPause of [true, false]) {
    const world = new World();
    const { type, store } = await world.worker();
    const other = world.submitter().type;
    store.faults.latencyMs = () => 20;
    await world.runUntil<unknown>(isPause ? other.pause() : other.submit("urgent", { priority: 0 }));
    await world.runUntil(type.submit("a"));
    if (isPause) assert.deepEqual(world.stored("c/"), []);
    await world.runUntil(other.resume());
    await world.advance(1_000);
    assert.deepEqual(world.runs, isPause ? ["a 1"] : ["urgent 1", "a 1"]);
  }
});

test("a busy worker leaves tasks to others, and its crash uses an attempt", async () => {
  const world = new World();
  const { type, process } = await world.worker(never);
  await world.worker();
  await world.runUntil(type.submit("a").then(() => type.submit("b")));
  process.kill();
  await world.advance(15_000);
  assert.deepEqual(world.runs, ["a 1 eager", "b 1", "a 2"]);
});

test("a steady flow of eager starts does not starve delayed tasks, or those of a busy worker's partitions", async () => {
  const world = new World();
  const busy = await world.worker(never);
  await world.runUntil(busy.type.submit("blocker"));
  const { run } = await world.worker();
  await world.runUntil(
    busy.type.submitAll(Array.from({ length: 32 }, (_, n) => ({ input: "other", delayMs: n < 16 ? 0 : 100 }))),
  );
  for (let n = 0; n < 150; n++) await run("own");
  assert.equal(world.runs.filter((each) => each === "other 1").length, 32);
  assert.equal(world.runs.at(-1), "own 1 eager");
});

for (const outcome of ["applied", "lost", { lateMs: 50 }] as const) {
  test(`a task runs once if the outcome of its submission is unknown: ${JSON.stringify(outcome)}`, async () => {
    const world = new World();
    const { run, store } = await world.worker();
    store.faults.nextWrites(outcome);
    assert.equal(await run("a"), "a");
    await world.advance(100);
    await run("b");
    assert.deepEqual(world.runs, ["a 1 eager", "b 1 eager"]);
  });
}

for (const late of ["request", "response"]) {
  test(`a submission that times out because its ${late} is late leaves no orphaned claim`, async (t) => {
    const world = new World();
    const { type, run, store, sleep } = await world.worker();
    const txn = store.txn.bind(store);
    const slow: typeof txn = (request) =>
      late === "request"
        ? sleep(50).then(() => txn(request))
        : txn(request).then((reply) => sleep(50).then(() => reply));
    t.mock.method(store, "txn", slow, { times: 1 });
    await assert.rejects(world.runUntil(type.submit("a", { timeoutMs: 10 })), { code: "OUTCOME_UNKNOWN" });
    await world.advance(100);
    await run("b");
    assert.deepEqual(world.runs, [late === "request" ? "a 1" : "a 1 eager", "b 1 eager"]);
  });
}

test("a submission succeeds if the worker's lease is gone", async () => {
  const world = new World();
  const { run, store } = await world.worker();
  await world.runUntil(store.revokeLease(world.stored("u/")[0]?.lease ?? 0n));
  await run("a");
  assert.deepEqual(world.runs, ["a 1"]);
});

test("a task that is submitted while its worker drains runs once, as attempt 1", async () => {
  for (let headStartMs = 0; headStartMs < 2; headStartMs += 0.25) {
    const world = new World();
    const { type, worker } = await world.worker();
    const result = type.submit("a").then((task) => task.result());
    await world.advance(headStartMs);
    await world.runUntil(worker.drain());
    assert.deepEqual(world.stored("c/"), []);
    await world.worker();
    assert.equal(await world.runUntil(result), "a");
    assert.match(world.runs.join(), /^a 1( eager)?$/);
  }
});

test("the handler starts after submit() has resolved, outside the submitter's async context", async () => {
  const world = new World();
  const request = new AsyncLocalStorage<string>();
  const { type } = await world.worker(() => request.getStore() ?? "none");
  const result = request.run("tenant", async () => {
    const task = await type.submit("a");
    world.runs.push("submitted");
    return await task.result();
  });
  assert.equal(await world.runUntil(result), "none");
  assert.deepEqual(world.runs, ["submitted", "a 1 eager"]);
});

test("result() follows an eager task through a suspension, a retry, a failure and a cancellation", async () => {
  const world = new World();
  const { run, type } = await world.worker(async (input, task) => {
    if (input === "sleeps") await task.sleep("nap", 2_000);
    if (input === "fails" || (input === "retries" && task.attempt === 1)) throw new Error("broken");
    return input === "hangs" ? await never() : input.repeat(1_000);
  });
  for (const input of ["large", "sleeps", "retries"]) assert.equal(await run(input), input.repeat(1_000));
  await assert.rejects(run("fails"), { code: "TASK_FAILED" });
  const task = await world.runUntil(type.submit("hangs"));
  await assert.rejects(world.runUntil(Promise.all([task.result(), task.cancel()])), { code: "TASK_CANCELLED" });
});

test("result() gets another worker's result if the claim is lost unnoticed", async () => {
  const world = new World();
  const { type, store } = await world.worker(never);
  const result = (await world.runUntil(type.submit("a"))).result();
  await world.runUntil(store.deleteRange({ ...prefixRange("task/job//c/"), prevKv: false }));
  await world.worker();
  assert.equal(await world.runUntil(result), "a");
});

test("result() does not return the outcome of a task that was removed before the call", async (t) => {
  const world = new World();
  const { type, store, sleep } = await world.worker();
  const task = await world.runUntil(type.submit("a"));
  const txn = store.txn.bind(store);
  const slow: typeof txn = (request) => txn(request).then((reply) => sleep(50).then(() => reply));
  t.mock.method(store, "txn", slow);
  await world.advance(10);
  assert.equal(await world.runUntil(world.submitter().type.handle(task.id).remove()), true);
  await assert.rejects(world.runUntil(task.result()), { code: "TASK_UNKNOWN" });
});
