/** Tests inspecting, retrying, removing and validating tasks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError, Quorate, type TaskPage, type TaskPageOptions } from "../../../src/core.ts";
import { toTaskError } from "../../../src/work/tasks/format/task/task-error.ts";
import { addClient, type TestClient } from "../program.ts";

const DETAILS = { details: true } as const;
const FAILED = { code: "TASK_FAILED" };

function scenario(name: string, body: (program: TestClient) => Promise<void>): void {
  test(name, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world)));
  });
}

function fail(): never {
  throw new NonRetryableError("broken");
}

scenario(
  "status details include the original input, timestamps and each attempt's error; the worker emits an event for each outcome",
  async ({ q, sleep }) => {
    const type = q.tasks.define(
      "t",
      async function charge(input: { n: number }, { attempt }) {
        input.n++;
        await sleep(100);
        if (attempt < 3) throw new TypeError(`attempt ${attempt}`, { cause: new AggregateError([new Error("inner")]) });
        return "paid";
      },
      { attempts: 1 },
    );
    const task = await type.submit({ n: 1 }, { attempts: Number.POSITIVE_INFINITY, delayMs: 500 });
    const { submittedAt = 0, dueAt, input } = await task.status(DETAILS);
    assert.deepEqual([input, dueAt], [{ n: 1 }, submittedAt + 500]);
    const events: unknown[] = [];
    const removed = (): unknown => events.push("removed");
    const worker = type
      .start()
      .on("failed", ({ attempt, willRetry, error }) => events.push([attempt, willRetry, error instanceof TypeError]))
      .on("completed", fail)
      .on("completed", ({ result }) => events.push(result))
      .on("completed", removed)
      .off("completed", removed);
    await task.result();
    const done = await task.status(DETAILS);
    assert.deepEqual([done.input, done.submittedAt], [{ n: 1 }, submittedAt]);
    assert.ok(Number(done.finishedAt) - Number(done.startedAt) >= 100);
    assert.deepEqual(
      done.errors.map(({ error }) => error.message),
      ["attempt 1", "attempt 2"],
    );
    assert.match(done.errors[0]?.error.stack ?? "", /at .*charge/);
    assert.equal(done.errors[1]?.error.cause?.errors?.[0]?.message, "inner");
    const once = await type.submit({ n: 1 });
    await assert.rejects(once.result(), ({ cause }: Error) => (cause as Error).message === "attempt 1");
    assert.deepEqual(await once.status(), {
      state: "failed",
      stage: "failed",
      attempts: 1,
      reason: "TypeError: attempt 1",
    });
    await worker.drain();
    assert.deepEqual(events, [[1, true, true], [2, true, true], "paid", [1, false, true]]);
  },
);

test("any thrown value is stored in at most 8 KiB", () => {
  const huge = new Error("\0é".repeat(50_000));
  huge.cause = huge;
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const many = new AggregateError(Array.from({ length: 100 }, () => new Error(huge.message, { cause: huge })));
  for (const thrown of [huge, many, proxy, null, undefined, 1n, Symbol("s")]) {
    assert.ok(Buffer.byteLength(JSON.stringify(toTaskError(thrown))) <= 8_192);
  }
  assert.match(toTaskError(huge).stack ?? "", /task-operations/);
});

scenario(
  "an error history that exceeds its size limit keeps the errors of the first and the last attempt",
  async ({ q }) => {
    const type = q.tasks.define("t", () => Promise.reject(new Error("é".repeat(5_000))), {
      attempts: 12,
      retry: { maxMs: 1, baseMs: 1 },
    });
    await using _worker = type.start();
    const task = await type.submit(null);
    await assert.rejects(task.result(), FAILED);
    const { errors } = await task.status(DETAILS);
    assert.deepEqual([errors[0]?.attempt, errors.at(-1)?.attempt], [1, 12]);
    assert.ok(Buffer.byteLength(JSON.stringify(errors)) <= 49_152);
  },
);

for (const input of [undefined, "small", "é".repeat(1_000_000)]) {
  scenario(
    `concurrent retry() calls rerun a failed task only once, with its original input (length ${input?.length})`,
    async ({ q }) => {
      let runs = 0;
      const type = q.tasks.define("t", (given) => (++runs === 1 ? fail() : given === input), {
        perKey: { concurrency: 1 },
      });
      await using _worker = type.start();
      const task = await type.submit(input, { key: "k" });
      await assert.rejects(task.result(), FAILED);
      assert.ok((await task.status(DETAILS)).input === input);
      assert.equal((await Promise.all([task.retry(), task.retry()])).filter(Boolean).length, 1);
      assert.deepEqual([await task.result(), await task.retry(), await task.remove(), runs], [true, false, true, 2]);
      for (const kind of ["y/", "b/", "n/"]) assert.equal(await q.kv.count({ prefix: `task/t//${kind}` }), 0, kind);
    },
  );
}

scenario(
  "retryFailed() reruns a chain of failed tasks in dependency order, even if their IDs sort in the opposite order",
  async ({ q }) => {
    let isBroken = true;
    const type = q.tasks.define("t", async (_: string, context) =>
      isBroken ? fail() : (await context.dependencies()).map(({ id }) => id),
    );
    const failed = new Set<string>();
    await using _worker = type.start().on("failed", ({ id }) => failed.add(id));
    const c = await type.submit("", { id: "c" });
    const b = await type.submit("x".repeat(300_000), { id: "b", after: [c] });
    const a = await type.submit("", { id: "a", after: [b] });
    const settled = await type.submit("", { id: "s", after: [a], join: "settled" });
    await assert.rejects(settled.result(), FAILED);
    isBroken = false;
    assert.equal(await type.retryFailed(), 4);
    assert.deepEqual([await a.result(), await settled.result()], [["b"], ["a"]]);
    assert.deepEqual((await a.status(DETAILS)).after, [{ type: "t", id: "b" }]);
    assert.deepEqual(failed, new Set("abcs"));
  },
);

scenario(
  "retryFailed() and removeFailed() obey prefix, limit and maxLength, and handle a failed task that has no stored history",
  async ({ q }) => {
    const type = q.tasks.define("t", fail);
    const worker = type.start({ concurrency: 16 });
    const tasks = await type.submitAll(Array.from({ length: 150 }, (_, n) => ({ input: n, id: `é/${n % 2}/${n}` })));
    await Promise.allSettled(tasks.map((task) => task.result()));
    assert.equal(await type.retryFailed({ prefix: "é/0/" }), 75);
    await Promise.allSettled(tasks.map((task) => task.result()));
    await worker.drain();
    await q.kv.put("task/t//t/old", '{"state":"failed","reason":"no","attempts":1}');
    assert.deepEqual((await type.handle("old").status(DETAILS)).errors, []);
    await assert.rejects(type.handle("old").retry(), /not retained/);
    await assert.rejects(type.removeFailed({ ids: ["old"] } as object), { code: "INVALID_ARGUMENT" });
    assert.equal(await type.retryFailed({ limit: 5 }), 5);
    await assert.rejects(q.tasks.type("t", { maxLength: 5 }).retryFailed(), { code: "QUEUE_FULL" });
    assert.equal(await type.removeFailed({ prefix: "é/1/", limit: 70 }), 70);
    assert.equal(await type.removeFailed(), 76);
    assert.deepEqual(await type.counts(), { blocked: 0, waiting: 5, running: 0, done: 0, failed: 0, cancelled: 0 });
    await assert.rejects(type.handle("old").retry(), { code: "TASK_UNKNOWN" });
  },
);

scenario(
  "a schema determines the input's type, and validates the input both at submission and in the worker",
  async ({ q }) => {
    const schema = z.object({ text: z.string().transform(async (text) => text.length) });
    const type = q.tasks.define("t", ({ text }) => text * 2, { schema });
    // @ts-expect-error the input must be a string
    await assert.rejects(type.submit({ text: 1 }), { code: "INVALID_ARGUMENT", message: /schema: text: / });
    // @ts-expect-error the input must be an object
    await assert.rejects(type.submitAll([{ input: { text: "" } }, { input: 1 }]), /tasks\[1\]/);
    assert.equal((await type.counts()).waiting, 0);
    await using _worker = type.start();
    assert.equal(await (await type.submit({ text: "abc" })).result(), 6);
    const unchecked = await q.tasks.type("t").submit({});
    await assert.rejects(unchecked.result(), /schema: text: /);
    assert.equal((await unchecked.status(DETAILS)).errors.length, 1);
  },
);

scenario("list() reports a task as done, not waiting, if the task finishes during the iteration", async ({ q }) => {
  const type = q.tasks.define("t", () => null);
  const tasks = await type.submitAll(Array.from({ length: 100 }, () => ({ input: null })));
  const listing = type.list();
  await listing.next();
  await using _worker = type.start();
  await Promise.all(tasks.map((task) => task.result()));
  assert.equal((await Array.fromAsync(listing)).at(-1)?.state, "done");
});

scenario(
  "counts() covers every state, and page() agrees with list() even if few of many finished tasks match the state",
  async ({ q, sleep }) => {
    const release = Promise.withResolvers<void>();
    const type = q.tasks.define("t", (mode: string): unknown => (mode === "fail" ? fail() : mode && release.promise), {
      perKey: { concurrency: 1 },
    });
    const first = type.start({ concurrency: 32 });
    const finished = await type.submitAll(
      Array.from({ length: 1_100 }, (_, n) => ({ input: n < 1_097 ? "" : "fail" })),
    );
    await Promise.allSettled(finished.map((task) => task.result()));
    await first.drain();
    const worker = type.start();
    const running = await type.submit("x".repeat(70_000), { id: 'z"é', key: "k", priority: 2 });
    await sleep(1_000);
    await type.submitAll(
      [{ after: [running] }, { key: "k" }, { delayMs: 1e9 }, {}, {}].map((options, n) => ({
        input: "",
        id: `z${n}`,
        ...options,
      })),
    );
    await type.handle("z4").cancel();
    assert.equal((await type.handle("z4").status(DETAILS)).input, "");
    const counts = await type.counts();
    assert.deepEqual(counts, { blocked: 2, waiting: 2, running: 1, done: 1_097, failed: 3, cancelled: 1 });
    const paged = async (options: TaskPageOptions): Promise<TaskPage["tasks"]> => {
      const { tasks, cursor } = await type.page(options);
      return cursor === null ? tasks : [...tasks, ...(await paged({ ...options, cursor }))];
    };
    for (const state of ["blocked", "waiting", "running", "done", "failed", "cancelled"] as const) {
      assert.equal((await type.page({ state })).tasks.length, Math.min(50, counts[state]), state);
      for (const prefix of ["", "z"]) {
        assert.deepEqual(
          await paged({ state, prefix, limit: state === "done" ? 333 : 1 }),
          await Array.fromAsync(type.list({ state, prefix })),
        );
      }
    }
    const bounded = await type.page({ state: "running", prefix: finished[0]?.id[0] ?? "" });
    assert.ok(bounded.tasks.length === 0 && bounded.cursor !== null);
    release.resolve();
    await worker.drain();
  },
);

scenario(
  "a paused task type starts no tasks, and its per-key rate limit still applies after resume()",
  async ({ q, sleep }) => {
    const type = q.tasks.define("t", () => null, { perKey: { rate: { limit: 1, windowMs: 5_000 } } });
    await using worker = type.start();
    await q.tasks.type("t").pause();
    const tasks = await type.submitAll([{ input: 0 }, ...[1, 2, 3].map((input) => ({ input, key: "k" }))]);
    await sleep(20_000);
    assert.deepEqual([await type.isPaused(), worker.counts.done], [true, 0]);
    await type.resume();
    await sleep(3_000);
    assert.deepEqual([await type.isPaused(), worker.counts.done], [false, 2]);
    await Promise.all(tasks.map((task) => task.result()));
  },
);

test("task calls obey defaultTimeoutMs during an outage", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const type = new Quorate(store, { defaultTimeoutMs: 500 }).tasks.type("t");
  const task = await world.runUntil(type.submit(0, { queueMs: 60_000 }));
  store.faults.refuse(600_000);
  const calls: (() => Promise<unknown>)[] = [
    () => type.submit(0),
    () => type.submit(0, { queueMs: 60_000 }),
    () => type.submitAll([{ input: 0 }]),
    () => task.cancel(),
    () => task.retry(),
    () => task.remove(),
  ];
  for (const call of calls) {
    const from = store.clock.now();
    await assert.rejects(world.runUntil(call()), { name: "QuorateError" });
    assert.ok(store.clock.now() - from < 600, String(call));
  }
});

scenario(
  "task type handles that are created per request share their queue-timeout and retention leases",
  async ({ q }) => {
    for (let n = 0; n < 3; n++) {
      await q.tasks.type("t").submit(n, { queueMs: 60_000 });
      await (await q.tasks.type("t").submit(n)).cancel();
    }
    for (const prefix of ["task/t//q/", "task/t//n/"]) {
      const leases = await Array.fromAsync(q.kv.range({ prefix }), ({ lease }) => lease);
      assert.deepEqual([leases.length, new Set(leases).size], [3, 1]);
    }
  },
);
