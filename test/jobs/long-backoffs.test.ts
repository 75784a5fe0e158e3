/** The default of `maxMs` never shortens a given `baseMs`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { saga } from "../../src/index.ts";
import { workerSettings } from "../../src/work/tasks/store/options/type-settings.ts";

const MINUTE = 60_000;
const baseMs = 12 * MINUTE;

test("a task, a step and a saga wait for at least half of baseMs, unless maxMs is given", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store, { sessionTtlMs: MINUTE });
  const calls = { task: 0, step: 0, saga: 0, capped: 0 };
  const failingOnce = (name: string) => () => assert.ok(++calls[name] > 1);
  const types = [
    q.tasks.define("task", failingOnce("task"), { retry: { baseMs } }),
    q.tasks.define("step", (_, task) => task.step("call", failingOnce("step"), { retry: { baseMs } })),
    q.tasks.define("capped", failingOnce("capped"), { retry: { baseMs, maxMs: MINUTE } }),
  ];
  for (const type of types) {
    type.start().on("failed", () => undefined);
    await world.runUntil(type.submit(null));
  }
  const order = q.sagas.define("order", saga().step("call", { run: failingOnce("saga"), retry: { baseMs } }));
  await world.runUntil(order.start(null));
  await world.advance(baseMs / 2 - 10_000);
  assert.deepEqual(calls, { task: 1, step: 1, saga: 1, capped: 2 });
  await world.advance(baseMs / 2 + MINUTE);
  assert.deepEqual(calls, { task: 2, step: 2, saga: 2, capped: 2 });
});

test("the published settings have the maxMs that applies", () => {
  const policies = [{ baseMs }, { baseMs: 5 }, { baseMs, maxMs: 7 }];
  const published = policies.map((retry) => workerSettings({ retry }, undefined)["retry.maxMs"]);
  assert.deepEqual(published, [baseMs, 5 * MINUTE, 7]);
});
