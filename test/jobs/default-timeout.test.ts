/** Tests `defaultTimeoutMs` for counters, schedules and sagas, on the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { type CallOptions, Quorate, saga } from "../../src/core.ts";

const plan = saga<number>().step("a", { run: () => 1 });

const CALLS: Record<string, (q: Quorate, options: CallOptions) => Promise<unknown>> = {
  "counter.add": (q, options) => q.counter("a").add(1, options),
  "shardedCounter.add": (q, options) => q.shardedCounter("a").add(1, options),
  "blockIds.next": (q, options) => q.blockIds("a", { blockSize: 1 }).next(options),
  "schedules.put": (q, options) => q.schedules.put("a", { task: "t", everyMs: 1_000 }, options),
  "start of a saga type": (q, options) => q.sagas.type("a").start(1, options),
  "start of a saga definition": (q, options) => q.sagas.define("a", plan).start(1, options),
  "saga.cancel": (q, options) => q.sagas.type("a").handle("x").cancel(options),
};

for (const [name, call] of Object.entries(CALLS)) {
  test(`${name} obeys defaultTimeoutMs during an outage, unless it has its own timeout`, async () => {
    const world = new MemoryWorld();
    const { store } = world.client();
    const q = new Quorate(store, { defaultTimeoutMs: 500 });
    await world.runUntil(q.sagas.type("a").start(1, { id: "x" }));
    await world.runUntil(call(q, {}));
    store.faults.refuse(3_000);
    const from = store.clock.now();
    await assert.rejects(world.runUntil(call(q, {})), { code: /TIMEOUT|OUTCOME_UNKNOWN/ });
    assert.equal(Math.round(store.clock.now() - from), 500);
    await world.runUntil(call(q, { timeoutMs: 60_000 }));
  });
}
