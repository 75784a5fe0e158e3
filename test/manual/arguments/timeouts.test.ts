/**
 * Tests that a call with `timeoutMs: 0` makes one attempt, and that a write that is aborted in flight has an unknown
 * outcome.
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { type CallOptions, type Quorate, saga } from "../../../src/core.ts";
import { addClient } from "../../jobs/program.ts";

const ZERO = { timeoutMs: 0 };

async function assertTimesOutAtOnce(world: MemoryWorld, call: Promise<unknown>, code = "TIMEOUT"): Promise<void> {
  const startedAt = world.timeline.now;
  await assert.rejects(world.runUntil(call), { code });
  assert.ok(world.timeline.now - startedAt < 100, "the call waited in virtual time instead of timing out immediately");
}

const EXCLUSIVE: readonly ((q: Quorate, options: CallOptions) => Promise<{ release(): Promise<void> }>)[] = [
  (q, o) => q.lock("a").acquire(o),
  (q, o) => q.lock("a", { reentrant: true }).acquire(o),
  (q, o) => q.readWriteLock("a").write.acquire(o),
  (q, o) => q.multiLock(["a", "b"]).acquire(o),
  (q, o) => q.semaphore("a", { permits: 1 }).acquire(o),
  (q, o) => q.election("a").campaign("", o),
  (q, o) => q.rankedElection("a").campaign({ number: 1 }, o),
  (q, o) => q.doubleBarrier("a", { parties: 1 }).enter(o),
];

for (const acquire of EXCLUSIVE) {
  test(`with a zero timeout, ${String(acquire)} succeeds if the resource is free, and otherwise times out at once and leaves no waiter`, async () => {
    const world = new MemoryWorld();
    const held = await world.runUntil(acquire(addClient(world).q, ZERO));
    await assertTimesOutAtOnce(world, acquire(addClient(world).q, ZERO));
    await world.runUntil(held.release());
    await world.runUntil(acquire(addClient(world).q, ZERO));
  });
}

test("with timeoutMs 0, barriers, latches, rate limiters, full queues and service callers check once without waiting", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  await world.runUntil(q.barrier("a").wait(ZERO));
  await world.runUntil(q.barrier("a").close());
  await assertTimesOutAtOnce(world, q.barrier("a").wait(ZERO));
  await assertTimesOutAtOnce(world, q.doubleBarrier("a", { parties: 2 }).enter(ZERO));
  await world.runUntil(q.latch("a").set(1));
  await assertTimesOutAtOnce(world, q.latch("a").wait(ZERO));
  await world.runUntil(q.latch("a").countDown());
  await world.runUntil(q.latch("a").wait(ZERO));
  const limiter = q.rateLimiter("a", { limit: 1, windowMs: 60_000 });
  await world.runUntil(limiter.acquire(ZERO));
  await assertTimesOutAtOnce(world, limiter.acquire(ZERO));
  const queue = q.queue("a", { maxLength: 1 });
  await world.runUntil(queue.send("one", ZERO));
  await assertTimesOutAtOnce(world, queue.send("two", ZERO));
  await assertTimesOutAtOnce(world, q.services.caller("a").pick(ZERO), "NO_INSTANCE");
  await world.runUntil(q.services.register({ service: "a", id: "i", address: "a.test", port: 1 }));
  assert.equal((await world.runUntil(q.services.caller("a").pick(ZERO))).instance.id, "i");
});

test("with timeoutMs 0, result() and receive() return what is already available, and otherwise time out at once", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const task = await world.runUntil(q.tasks.type("a").submit(null));
  const run = await world.runUntil(q.sagas.type("a").start(null));
  await assertTimesOutAtOnce(world, task.result(ZERO));
  await assertTimesOutAtOnce(world, run.result(ZERO));
  q.tasks.define("a", () => 1).start();
  q.sagas.define("a", saga().step("a", { run: () => 1 }));
  await world.runUntil(Promise.all([task.result(), run.result(), q.queue("a").send("v"), q.topic("a").publish("v")]));
  assert.deepEqual(await world.runUntil(Promise.all([task.result(ZERO), run.result(ZERO)])), [1, { a: 1 }]);
  for (const consumer of [q.queue("a").consumer(), q.topic("a").group("g").consumer()]) {
    assert.equal((await world.runUntil<readonly unknown[]>(consumer.receive(ZERO))).length, 1);
    await assertTimesOutAtOnce(world, consumer.receive(ZERO));
  }
});

test("a write that is aborted in flight is OUTCOME_UNKNOWN, and one that was never sent is ABORTED", async (t) => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const leadership = await world.runUntil(q.election("a").campaign());
  const membership = await world.runUntil(q.group("a").join("m"));
  const run = await world.runUntil(q.sagas.type("a").start(null));
  const group = q.topic("a").group("g");
  await world.runUntil(group.create());
  await world.runUntil(q.services.register({ service: "a", id: "i", address: "a.test", port: 1 }));
  let controller = new AbortController();
  const txn = store.txn.bind(store);
  t.mock.method(store, "txn", async (...[request, options]: Parameters<typeof txn>) => {
    const inFlight = txn(request, options);
    if (request.success.some(({ type }) => type !== "range")) controller.abort();
    return await inFlight;
  });
  const writes: readonly ((options: CallOptions) => Promise<unknown>)[] = [
    (o) => leadership.proclaim("v", o),
    (o) => membership.update("v", o),
    (o) => run.cancel(o),
    (o) => group.seek("earliest", o),
    (o) => q.services.drain("a", "i", "", o),
    (o) => q.schedules.put("a", { task: "a", everyMs: 1_000 }, o),
  ];
  for (const write of writes) {
    controller = new AbortController();
    await assert.rejects(world.runUntil(write(controller)), { code: "OUTCOME_UNKNOWN" }, String(write));
    await assert.rejects(world.runUntil(write(controller)), { code: "ABORTED" }, String(write));
  }
});
