/** Tests retrying tasks that other tasks depend on, on the simulated clock. Each worker has concurrency 1. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import type { TaskDefinition } from "../../../src/core.ts";
import { addClient, type TestClient } from "../program.ts";

const FAILED = { code: "TASK_FAILED" };
const LIMIT = { timeoutMs: 30_000 };

interface Graph extends Pick<TestClient, "sleep"> {
  /**
   * A task type that fails until `repair()` is called. After that, a task runs for as many milliseconds as its input
   * specifies, and returns the states of its dependencies.
   */
  readonly type: TaskDefinition<number, string[]>;
  readonly repair: () => void;
}

function scenario(name: string, body: (graph: Graph) => Promise<void>): void {
  test(name, async () => {
    const world = new MemoryWorld();
    const { q, sleep } = addClient(world);
    let isBroken = true;
    const type = q.tasks.define(
      "t",
      async (ms: number, context): Promise<string[]> => {
        if (isBroken) throw new Error("broken");
        await sleep(ms);
        return (await context.dependencies()).map(({ state }) => state);
      },
      { attempts: 1 },
    );
    const repair = (): void => {
      isBroken = false;
    };
    type.start();
    await world.runUntil(body({ type, sleep, repair }));
  });
}

scenario(
  'retryFailed() runs a task with join: "settled" only after its retried dependency has finished',
  async ({ type, repair }) => {
    const part = await type.submit(1, { id: "z" });
    const report = await type.submit(1, { id: "a", after: [part], join: "settled", priority: 0 });
    await assert.rejects(report.result(), FAILED);
    repair();
    await type.pause();
    assert.equal(await type.retryFailed(), 2);
    await type.resume();
    assert.deepEqual(await report.result(LIMIT), ["done"]);
  },
);

scenario(
  "retrying a dependency does not block a dependent task that is already running",
  async ({ type, repair, sleep }) => {
    const part = await type.submit(1);
    await assert.rejects(part.result(), FAILED);
    repair();
    const report = await type.submit(5_000, { after: [part], join: "settled" });
    await sleep(2_000);
    await part.retry();
    assert.deepEqual([await report.result(LIMIT), await part.result(LIMIT)], [["unknown"], []]);
  },
);

scenario(
  "retrying a failed dependency makes a task that is still blocked wait for the new outcome",
  async ({ type, repair, sleep }) => {
    const part = await type.submit(5_000);
    const other = await type.submit(1, { delayMs: 1e9 });
    const report = await type.submit(1, { after: [part, other], join: "settled" });
    await sleep(2_000);
    repair();
    assert.equal(await part.retry(), true);
    await other.cancel();
    await sleep(2_000);
    assert.equal((await report.status()).state, "blocked");
    assert.deepEqual(await report.result(LIMIT), ["done", "cancelled"]);
  },
);

scenario(
  "retryFailed() retries dependencies before their dependents, regardless of the order in which they failed",
  async ({ type, repair }) => {
    const first = await type.submit(1, { id: "c" });
    const second = await type.submit(1, { id: "b", after: [first] });
    const last = await type.submitAll([1, 2, 3, 4].map((n) => ({ input: 1, id: `a${n}`, after: [second] })));
    for (const task of last) await assert.rejects(task.result(), FAILED);
    await type.pause();
    await first.retry();
    await second.retry();
    await type.resume();
    await assert.rejects(second.result(), FAILED);
    repair();
    assert.equal(await type.retryFailed({ limit: 3 }), 3);
    assert.equal(await type.retryFailed({ prefix: "a" }), 3);
    for (const task of last) assert.deepEqual(await task.result(LIMIT), ["done"]);
  },
);

scenario(
  "a task that ran and failed can be retried even after its dependency was removed",
  async ({ type, repair }) => {
    const part = await type.submit(1);
    const report = await type.submit(1, { after: [part], join: "settled" });
    await assert.rejects(report.result(), FAILED);
    repair();
    await part.remove();
    await report.retry();
    assert.deepEqual(await report.result(LIMIT), ["unknown"]);
  },
);

for (const [name, key] of [
  ["a dependent task", undefined],
  ["a dependent task with a key", "k"],
]) {
  scenario(`${name} keeps its due time over two retries`, async ({ type, repair, sleep }) => {
    const first = await type.submit(1);
    const second = await type.submit(1, { after: [first], delayMs: 100_000, ...(key && { key }) });
    await assert.rejects(second.result(LIMIT), FAILED);
    assert.equal(await type.retryFailed(), 2);
    await assert.rejects(second.result(LIMIT), FAILED);
    repair();
    assert.equal(await type.retryFailed(), 2);
    await sleep(90_000);
    assert.equal((await second.status()).stage, "delayed");
    assert.deepEqual(await second.result(LIMIT), ["done"]);
  });
}

scenario("a retried task starts at once if its due time has passed", async ({ type, repair, sleep }) => {
  const first = await type.submit(1);
  const second = await type.submit(1, { after: [first], delayMs: 100_000 });
  await sleep(101_000);
  repair();
  assert.equal(await type.retryFailed(), 2);
  assert.deepEqual(await second.result(LIMIT), ["done"]);
});
