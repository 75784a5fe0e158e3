/** What a type's options mean for the tasks that it stores: their retention, and a single attempt. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";

const DAY = 86_400_000;
const handler = (input) => (input === "failed" ? Promise.reject(new Error(input)) : input);

for (const [options, days] of [
  [{}, { done: 1, failed: 14, cancelled: 1, dependant: 14 }],
  [{ keepMs: DAY }, { done: 1, failed: 1, cancelled: 1, dependant: 1 }],
  [{ keepMsByState: { done: 3 * DAY } }, { done: 3, failed: 14, cancelled: 1, dependant: 14 }],
  [{ keepMsByState: { failed: 2 * DAY } }, { done: 1, failed: 2, cancelled: 1, dependant: 2 }],
]) {
  test(`with ${JSON.stringify(options)}, a failed task is kept for ${days.failed} days`, async () => {
    const world = new MemoryWorld();
    const run = (promise) => world.runUntil(promise);
    const worker = new Quorate(world.client().store).tasks.define("t", handler, { ...options, attempts: 1 }).start();
    worker.on("failed", () => undefined);
    await world.advance(3_000);
    const { store } = world.client();
    const type = new Quorate(store).tasks.type("t");
    for (const id of ["done", "failed"]) await run(type.submit(id, { id }));
    await run(type.submit(1, { id: "dependant", after: [type.handle("failed")] }));
    await run((await run(type.submit(1, { id: "cancelled", delayMs: DAY }))).cancel());
    await world.advance(3_000);
    for (const [id, expected] of Object.entries(days)) {
      const [{ lease }] = (await run(store.range(rangeRequest(`task/t//t/${id}`)))).kvs;
      const keptDays = (world.server.renew(lease) * 1_000) / DAY;
      assert.ok(keptDays >= expected && keptDays < 1.3 * expected, `${id} is kept for ${keptDays} days`);
    }
  });
}

test("a producer's single attempt applies on a worker with more, unless the submission has its own", async (t) => {
  captureWarnings(t);
  const world = new MemoryWorld();
  const runs = {};
  const fail = (input) => {
    runs[input] = (runs[input] ?? 0) + 1;
    throw new Error("lost");
  };
  const worker = new Quorate(world.client().store).tasks.define("t", fail, { retry: () => 0 }).start();
  worker.on("failed", () => undefined);
  const { tasks } = new Quorate(world.client().store);
  const once = tasks.type("t", { attempts: 1 });
  await world.runUntil(once.submit("single"));
  await world.runUntil(once.submitAll([{ input: "a" }, { input: "b" }]));
  await world.runUntil(once.submit("own", { attempts: 2 }));
  await world.runUntil(tasks.type("t", { attempts: 3 }).submit("other"));
  await world.advance(10_000);
  assert.deepEqual(runs, { single: 1, a: 1, b: 1, own: 2, other: 5 });
});
