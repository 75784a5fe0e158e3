/** Tests the submit option `unique`. `unique.integration.test.ts` has the endings, starts and races. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { PATHS } from "../../src/work/tasks/format/steps/step-format.ts";
import { addClient } from "./program.ts";
import { FINISHED, fail, markers, STARTED, scenario, work } from "./unique-cases.ts";

scenario('"finished" holds through a run, a backoff, a wait and a continuation', async ({ q, sleep }) => {
  const type = q.tasks.type("t", { retry: () => 1_000 });
  const first = await type.submit("first", FINISHED);
  work(type, async (input, task) => {
    await task.step("slow", () => sleep(1_000));
    if (input !== "first") return await task.receive("go");
    return task.attempt === 1 ? await fail() : await task.continueWith("next");
  });
  for (let n = 0; n < 12; n++) assert.equal((await sleep(400).then(() => type.submit(n, FINISHED))).id, first.id);
  const duplicate = await type.submit("the holder's until decides", STARTED);
  await duplicate.send("go", 7);
  assert.deepEqual([await duplicate.result(), await first.result(), await markers(q)], [7, 7, 0]);
});

scenario('"started" keeps one successor, whose key the earlier ending leaves alone', async ({ q, sleep }) => {
  const type = q.tasks.type("t");
  work(type, () => sleep(1_000));
  const first = await type.submit(1, STARTED);
  await sleep(100);
  const second = await type.submit(2, { ...STARTED, delayMs: 60_000 });
  await first.result();
  await second.reschedule({ delayMs: 30_000, priority: 1 });
  assert.deepEqual([second.duplicate, (await type.submit(3, STARTED)).id], [false, second.id]);
});

scenario("the cancellation of a failed task neither needs nor takes the key", async ({ q }) => {
  const type = q.tasks.type("t", { attempts: 1 });
  const worker = work(type, fail);
  const failed = await type.submit(1, FINISHED);
  await assert.rejects(failed.result());
  await worker.drain();
  const holder = await type.submit(2, FINISHED);
  assert.equal(await failed.cancel(), true);
  assert.equal((await type.submit(3, FINISHED)).id, holder.id);
});

scenario("an ID in use comes first, and a duplicate leaves its own ID unused", async ({ q }) => {
  const type = q.tasks.type("t");
  const submit = (id) => type.submit(1, { id, ...FINISHED }).then((task) => `${task.id} ${task.duplicate}`);
  await type.submit(1, { id: "plain" });
  assert.equal(await submit("plain"), "plain true");
  assert.deepEqual([await submit("a"), await submit("b"), await submit("plain")], ["a false", "a true", "plain true"]);
  await type.handle("a").cancel();
  assert.deepEqual([await submit("a"), await submit("b")], ["a true", "b false"]);
  assert.equal((await q.tasks.type("other").submit(1, FINISHED)).duplicate, false);
});

scenario("a duplicate needs no capacity, and a refused task takes no key", async ({ q }) => {
  const type = q.tasks.type("t", { maxLength: 1 });
  const [first, second] = await Promise.all([type.submit(1, FINISHED), type.submit(2, FINISHED)]);
  assert.equal(second.id, first.id);
  await assert.rejects(type.submit(3, { unique: { key: "other", until: "finished" } }), { code: "QUEUE_FULL" });
  assert.equal(await markers(q), 1);
});

scenario("a task that has missed its queueMs, or a damaged marker, drops nothing", async ({ q, sleep }) => {
  const type = q.tasks.type("t");
  await type.submit(1, { ...FINISHED, queueMs: 1_000 });
  await sleep(6_000);
  assert.equal((await type.submit(2, FINISHED)).duplicate, false);
  for (const value of ["{", "null", '{"id":""}']) {
    for await (const { key } of q.kv.range({ prefix: "task/t//unique/" })) await q.kv.put(key, value);
    assert.equal((await type.submit(3, FINISHED)).duplicate, false);
  }
});

scenario("unsupported combinations are refused with a remedy", async ({ q }) => {
  const type = q.tasks.type("t");
  const submit = (options) => type.submit(1, options);
  const debounced = { input: 1, ...STARTED, debounce: { key: "k", windowMs: 1 } };
  const parent = q.tasks.define("parent", (_, task) => task.call("c", type, 1, STARTED), { attempts: 1 });
  parent.start().on("failed", () => undefined);
  for (const [call, message] of [
    [() => submit({ unique: { key: "k" } }), /unique\.until is undefined/],
    [() => submit({ unique: { key: "", until: "started" } }), /unique\.key is ""/],
    [() => submit({ unique: true }), /unique is true: give an object/],
    [() => type.submit(Symbol("input"), STARTED), /tasks\.submit/],
    [() => type.submitAll([{ input: 1 }, debounced]), /tasks\[1\].* with debounce/],
    [() => q.transaction((tx) => tx.on(type).submit(1, STARTED)), /submit after the commit/],
    [() => type.handle("a").send("m", 1, { start: STARTED }), /not supported in start/],
    [() => type.handle("a").request("m", 1, { start: STARTED }), /not supported in start/],
    [() => q.schedules.put("s", { task: "t", everyMs: 1_000, ...STARTED }), /overlap: "skip"/],
    [async () => (await parent.submit(1)).result(), /not supported for a child/],
    [() => submit({ deduplication: { id: "a" } }), /use unique: \{ key, until: "finished" \}/],
    [() => submit({ jobId: "a" }), /use id, which stays taken .* unique/],
    [() => q.queue("q").send(1, { deduplication: { id: "a" } }), /even after the message is processed/],
  ] as const)
    await assert.rejects(call, { message });
  assert.equal(await q.kv.count({ prefix: "task/t//t/" }), 0);
});

scenario(
  "cancel() frees the key of a running task, whose end leaves its successor's key alone",
  async ({ q, sleep }) => {
    const type = q.tasks.type("t");
    work(type, (input) => sleep(input), { concurrency: 2 });
    const first = await type.submit(5_000, FINISHED);
    await sleep(100);
    await first.cancel();
    const second = await type.submit(60_000, FINISHED);
    await assert.rejects(first.result(), { code: "TASK_CANCELLED" });
    assert.deepEqual([second.duplicate, (await type.submit(0, FINISHED)).id], [false, second.id]);
  },
);

scenario("a cancelled workflow holds its key until its cleanups have ended", async ({ q, sleep }) => {
  const type = q.tasks.type("t");
  work(type, async (_, task) => {
    task.onCancel("destroy", () => sleep(5_000));
    await task.step("create", () => sleep(1_000));
  });
  const first = await type.submit(1, FINISHED);
  await sleep(100);
  await first.cancel();
  assert.equal((await type.submit(2, FINISHED)).id, first.id);
  await assert.rejects(first.result(), { code: "TASK_CANCELLED" });
  assert.equal((await type.submit(3, FINISHED)).duplicate, false);
});

for (const hasSteps of [false, true]) {
  scenario(
    `a workflow whose key is freed registers no cleanup, with${hasSteps ? "" : "out"} steps`,
    async ({ q, sleep }, world) => {
      const [type, worker, calls] = [q.tasks.type("t"), addClient(world), [] as string[]];
      const { store } = worker;
      const [txn, gate] = [store.txn.bind(store), Promise.withResolvers<void>()];
      // The cancellation overtakes the write of the registration.
      store.txn = async (request, options) => {
        if (inspect(request, { depth: null }).includes(PATHS.cleanups)) await gate.promise;
        return await txn(request, options);
      };
      const first = await type.submit("old", FINISHED);
      work(worker.q.tasks.type("t"), async (name, task) => {
        if (hasSteps) await task.step("check", () => undefined);
        task.onCancel("destroy", () => void calls.push(`destroy ${name}`));
        await task.step("create", () => void calls.push(`create ${name}`));
      });
      await sleep(500);
      assert.equal((await first.status()).state, "running");
      await first.cancel();
      const second = await type.submit("new", FINISHED);
      gate.resolve();
      await second.result();
      await assert.rejects(first.result(), { code: "TASK_CANCELLED" });
      assert.deepEqual(calls, ["create new"]);
    },
  );
}
