/** A workflow is a suspect after its first crash, like any task, and after nothing else. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import type { RunningTask } from "../../src/work/tasks/run/workflow-context.ts";
import { addClient } from "../jobs/program.ts";

const never = () => new Promise<never>(() => undefined);

/**
 * Runs two workflows with two attempts up to their first step and `then`, lets `interrupt` end their worker, and returns
 * how many of them the next worker runs at once. The last attempts of suspects run one at a time.
 */
async function resumedAtOnce(then: (task: RunningTask) => Promise<unknown>, interrupt: (first) => unknown) {
  const world = new MemoryWorld();
  const first = addClient(world);
  const type = first.q.tasks.type("flow", { attempts: 2 });
  const worker = type.work(async (_, task) => (await task.step("a", () => 1), await then(task)), { concurrency: 2 });
  await world.runUntil(type.submitAll([{ input: 1 }, { input: 2 }]));
  await world.advance(1_000);
  await world.runUntil(Promise.resolve(interrupt({ ...first, worker })));
  await world.advance(30_000);
  let running = 0;
  const resume = (): Promise<never> => (running++, never());
  addClient(world).q.tasks.type("flow", { attempts: 2 }).work(resume, { concurrency: 2 });
  await world.advance(30_000);
  return running;
}

test("workflows that have crashed after their first step take their last attempts one at a time", async () => {
  assert.equal(await resumedAtOnce(never, ({ process }) => process.kill()), 1);
});

test("workflows that were handed over are no suspects", async () => {
  const untilAborted = (task: RunningTask) =>
    new Promise((_, reject) => task.signal.addEventListener("abort", () => reject(task.signal.reason)));
  assert.equal(
    await resumedAtOnce(untilAborted, ({ worker }) =>
      assert.rejects(worker.drain({ timeoutMs: 100 }), { code: "TIMEOUT" }),
    ),
    2,
  );
});

test("workflows that were suspended when their worker crashed are no suspects", async () => {
  assert.equal(
    await resumedAtOnce(
      (task) => task.sleep("wait", 10_000),
      ({ process }) => process.kill(),
    ),
    2,
  );
});

test("the first step takes as many requests as the second", async (t) => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const calls = [t.mock.method(store, "txn"), t.mock.method(store, "range")];
  const requests = () => calls.reduce((sum, { mock }) => sum + mock.callCount(), 0);
  const flow = q.tasks.define("flow", async (_: null, task) => {
    const costs = [];
    for (const name of ["a", "b"]) {
      const before = requests();
      await task.step(name, () => 1);
      costs.push(requests() - before);
    }
    return costs;
  });
  flow.start();
  await world.runUntil(flow.run(null));
  await world.advance(100);
  assert.deepEqual(await world.runUntil(flow.run(null)), [2, 2]);
});
