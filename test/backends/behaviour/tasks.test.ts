/**
 * Tests task dependencies, per-key limits, cancellation and queue timeouts, with a leader failure. Like `work.test.ts`,
 * it runs on clusters of each engine, on a real etcd and on an embedded member.
 */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Quorate } from "../../../src/api/quorate.ts";
import { eventually } from "../../support/eventually.ts";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const LONG_TIMEOUT = { timeoutMs: 120_000 };

describe("tasks on a cluster", { skip }, () => {
  let fixture: BehaviourFixture;
  let clients: readonly Quorate[] = [];

  before(async () => {
    fixture = await fixtureFromEnvironment();
    clients = fixture.clients;
  });
  after(() => fixture?.stop());

  const client = (index: number): Quorate => clients[index] as Quorate;

  test("a task graph completes within its per-key concurrency limit while the leader is killed", async () => {
    const runningByKey = new Map<string, number>();
    let maxRunning = 0;
    const runPart = async ({ key, n }: { readonly key: string; readonly n: number }, { signal }) => {
      const change = (by: number): void => void runningByKey.set(key, (runningByKey.get(key) ?? 0) + by);
      change(1);
      maxRunning = Math.max(maxRunning, runningByKey.get(key) ?? 0);
      // An aborted attempt stops counting against the limit, because another attempt may already have started.
      let hasEnded = false;
      const end = (): void => {
        if (!hasEnded) change(-1);
        hasEnded = true;
      };
      signal.addEventListener("abort", end, { once: true });
      await pause(20);
      end();
      return n;
    };
    const runSum = async (_: null, context) => {
      const parts = await context.dependencies();
      context.effect(`sum/${context.id}`, "");
      return parts.reduce(
        (total, dependency) => total + (dependency.state === "done" ? (dependency.result as number) : Number.NaN),
        0,
      );
    };
    const workers = clients.slice(1).flatMap((q) => {
      const part = q.tasks.define("part", runPart, {
        attempts: 50,
        retry: { baseMs: 50 },
        perKey: { concurrency: 2, rate: { limit: 12, windowMs: 1_000 } },
      });
      const sum = q.tasks.define("sum", runSum, { attempts: 50 });
      return [part.start({ concurrency: 6 }), sum.start()];
    });
    const part = client(0).tasks.type<{ readonly key: string; readonly n: number }, number>("part");
    const sum = client(0).tasks.type<null, number>("sum");
    const numbers = Array.from({ length: 20 }, (_, n) => n);
    const graph = async (): Promise<readonly number[]> => {
      const sums = await Promise.all(
        ["a", "b", "c"].map(async (key) => {
          const parts = await Promise.all(numbers.map((n) => part.submit({ key, n }, { id: `${key}${n}`, key })));
          return await sum.submit(null, { id: key, after: parts });
        }),
      );
      const all = await sum.submit(null, { id: "all", after: sums });
      return await Promise.all([...sums, all].map((task) => task.result(LONG_TIMEOUT)));
    };
    assert.deepEqual(await fixture.withFault(graph()), [190, 190, 190, 570]);
    assert.ok(maxRunning <= 2, `${maxRunning} tasks with the same key ran concurrently`);
    assert.equal((await client(0).kv.get("sum/all"))?.version, 1);
    await Promise.all(workers.map((worker) => worker.drain()));
    assert.deepEqual(await part.length(), { blocked: 0, waiting: 0, running: 0 });
  });

  test("delays, dependencies, priorities, retries and a rate combine, with long keys and large inputs", async () => {
    const key = "界".repeat(512);
    const starts: { readonly name: string; readonly at: number }[] = [];
    const handler = ({ name }: { readonly name: string }, { attempt }: { readonly attempt: number }): void => {
      starts.push({ name, at: performance.now() });
      if (name === "retried" && attempt === 1) throw new Error("first attempt");
    };
    const options = { retry: { baseMs: 0 }, perKey: { concurrency: 1, rate: { limit: 6, windowMs: 2_000 } } };
    const type = client(0).tasks.type("combined");
    const padding = "x".repeat(200_000);
    const bulk = Array.from({ length: 12 }, () => ({
      input: { name: "bulk", padding },
      key,
      priority: 9,
      delayMs: 100,
    }));
    const retried = await type.submit({ name: "retried" }, { id: key, key });
    const tasks = await type.submitAll([
      ...bulk,
      { input: { name: "urgent", padding }, key, priority: 0, delayMs: 200, after: [retried] },
    ]);
    const workers = clients.slice(1).map((q) => q.tasks.define("combined", handler, options).start({ concurrency: 4 }));
    await Promise.all(tasks.map((task) => task.result(LONG_TIMEOUT)));
    await Promise.all(workers.map((worker) => worker.drain()));
    const names = starts.map(({ name }) => name);
    assert.equal(names.length, 15);
    assert.ok(names.indexOf("urgent") > names.lastIndexOf("retried") && names.at(-1) === "bulk", String(names));
    // 15 starts take three windows, and the second one lies entirely between the first start and the last.
    assert.ok((starts.at(-1)?.at ?? 0) - (starts[0]?.at ?? 0) > 1_900, JSON.stringify(starts));
    assert.deepEqual(await type.length(), { blocked: 0, waiting: 0, running: 0 });
  });

  test("blocked, waiting and running tasks can be listed and cancelled", async () => {
    const type = client(0).tasks.define(
      "halt",
      async (_: null, { signal }) => {
        await new Promise<void>((done) => signal.addEventListener("abort", () => done(), { once: true }));
      },
      { perKey: { concurrency: 1 } },
    );
    const worker = type.start({ concurrency: 1 });
    const submitter = client(1).tasks.type<null, void>("halt");
    const running = await submitter.submit(null, { id: "1 running", key: "k" });
    while ((await running.status()).state !== "running") await pause(20);
    const limited = await submitter.submit(null, { id: "2 limited", key: "k" });
    const waiting = await submitter.submit(null, { id: "3 waiting" });
    const blocked = await submitter.submit(null, { id: "4 blocked", after: [waiting] });
    const states: string[] = [];
    for await (const { id, state } of submitter.list()) states.push(`${id}: ${state}`);
    assert.deepEqual(states, ["1 running: running", "2 limited: blocked", "3 waiting: waiting", "4 blocked: blocked"]);
    for (const task of [blocked, limited, waiting, running]) {
      assert.equal(await task.cancel(), true);
      await assert.rejects(task.result(LONG_TIMEOUT), { code: "TASK_CANCELLED" });
    }
    assert.equal(await waiting.cancel(), false);
    await worker.drain();
    const types: string[] = [];
    for await (const name of client(0).tasks.types()) types.push(name);
    assert.ok(types.includes("halt"));
  });

  test("a task that is not started within queueMs fails; a large result is returned intact, also from chunks", async () => {
    const type = client(0).tasks.define("make", (size: number) => "x".repeat(size));
    const late = await type.submit(1, { id: "late", queueMs: 1_000 });
    const large = await type.submit(1_200_000, { queueMs: 600_000 });
    // The store deletes this key when the queue timeout expires.
    while ((await client(0).kv.get("task/make//q/late")) !== null) await pause(100);
    const worker = type.start();
    assert.equal((await large.result(LONG_TIMEOUT)).length, 1_200_000);
    await assert.rejects(late.result(LONG_TIMEOUT), { code: "TASK_FAILED", message: /queue timeout/ });
    const chunked = await type.submit(2_200_000);
    assert.equal((await chunked.result(LONG_TIMEOUT)).length, 2_200_000);
    await worker.drain();
  });

  test("batches of 300 with a poison task apply each effect once while the leader is killed", async () => {
    const types = clients.map((q) => q.tasks.type<number, number>("batched", { attempts: 50, retry: { baseMs: 50 } }));
    const inputs = Array.from({ length: 600 }, (_, n) => n);
    const handles = await types[0].submitAll(inputs.map((input) => ({ input })));
    const started = Promise.withResolvers<void>();
    const handler = async (tasks) => {
      started.resolve();
      await pause(50);
      assert.ok(!tasks.some(({ input, attempt }) => input === 7 && attempt === 1));
      for (const task of tasks) task.effect(`batched/${task.input}/${task.fence}`, "");
      return tasks.map(({ input }) => input);
    };
    const workers = types.slice(2).map((type) => type.workBatch(handler, { size: 300, maxWaitMs: 1_000 }));
    await started.promise;
    assert.deepEqual(await fixture.withFault(Promise.all(handles.map((task) => task.result(LONG_TIMEOUT)))), inputs);
    await Promise.all(workers.map((worker) => worker.drain()));
    assert.equal(await client(0).kv.count({ prefix: "batched/" }), inputs.length);
  });

  test("an eager start claims the task in the write that stores it", async () => {
    const q = client(0);
    const type = q.tasks.define("eager", async (_: null, task) => {
      const [message] = await Array.fromAsync(q.kv.range({ prefix: "task/eager//m/" }));
      return await task.step("compare", () => BigInt(message.createRevision) === task.fence);
    });
    await using _worker = type.start({ eagerStart: true });
    // A worker that is still starting gets its tasks through the queue.
    const run = async () => assert.ok(await (await type.submit(null)).result(LONG_TIMEOUT));
    await eventually("an eager start", run, { withinMs: 10_000 });
  });

  test("debouncing, rescheduling and bulk changes stay within the store's transaction limits", async () => {
    const type = client(0).tasks.type<string, void>("bulk");
    const root = await type.submit("", { id: "root" });
    const options = { key: "k", after: [root], queueMs: 600_000, delayMs: 600_000 };
    const debounce = { key: "d", windowMs: 600_000 };
    await type.submit("x".repeat(300_000), { ...options, debounce });
    const task = await type.submit("last", { ...options, debounce });
    assert.deepEqual([task.duplicate, await task.reschedule({ delayMs: 900_000, priority: 0 })], [true, true]);
    await type.submitAll(Array.from({ length: 150 }, () => ({ ...options, priority: 1, input: "x".repeat(4_000) })));
    assert.equal(await type.cancelAll({ limit: 80 }), 80);
    assert.equal(await type.purge({ state: ["blocked", "waiting", "cancelled"] }), 152);

    const queue = client(0).queue("bulk");
    await Promise.all(Array.from({ length: 70 }, (_, n) => queue.send("x".repeat(60_000), { key: `k${n}` })));
    const processor = queue.process((message) => message.reject("no"), { concurrency: 16 });
    while ((await queue.length()).dead < 70) await pause(100);
    await processor.drain();
    assert.deepEqual([await queue.deadLetters.replayAll(), await queue.purge()], [70, 70]);
  });
});
