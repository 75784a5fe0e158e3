/** Cancels more workflows with cleanup steps than there are partitions, or operations in a transaction. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../jobs/program.ts";

const NUMBERS = Array.from({ length: 140 }, (_, n) => n);

function setUp(options = {}) {
  const world = new MemoryWorld();
  const { q, sleep } = addClient(world);
  const released = [];
  const handler = async (n, task) => {
    task.onCancel("release", () => void released.push(n));
    await task.receive("confirmed");
  };
  const seat = q.tasks.define("seat", handler, options);
  const worker = seat.start({ concurrency: 10 });
  return {
    world,
    q,
    seat,
    worker,
    released: () => released.toSorted((a, b) => a - b),
    wait: () => world.runUntil(sleep(10_000)),
  };
}

for (const [kind, keyOf] of Object.entries({
  "no keys": () => undefined,
  "one key": () => "a",
  "a key each": String,
})) {
  for (const hasWorker of [true, false]) {
    test(`cancelAll counts each workflow once and runs its cleanup once: ${kind}, ${hasWorker ? "with" : "without"} a worker`, async () => {
      const { world, seat, worker, released, wait } = setUp({ perKey: { concurrency: 200 } });
      await world.runUntil(Promise.all(NUMBERS.map((n) => seat.submit(n, { key: keyOf(n) }))));
      await wait();
      if (!hasWorker) await world.runUntil(worker.drain());
      assert.equal(await world.runUntil(seat.cancelAll()), NUMBERS.length);
      if (!hasWorker) seat.start({ concurrency: 10 });
      await wait();
      assert.deepEqual(released(), NUMBERS);
      assert.equal((await world.runUntil(seat.counts())).cancelled, NUMBERS.length);
    });
  }
}

test("cancelling a parent runs its cleanup and that of each child once", async () => {
  const { world, q, seat, released, wait } = setUp();
  let refunds = 0;
  const trip = q.tasks.define("trip", async (_, task) => {
    task.onCancel("refund", () => {
      refunds++;
    });
    await Promise.all(NUMBERS.map((n) => task.call(`seat ${n}`, seat, n)));
  });
  trip.start();
  const handle = await world.runUntil(trip.submit(null));
  await wait();
  await world.runUntil(handle.cancel());
  await wait();
  assert.deepEqual([(await world.runUntil(handle.status())).state, refunds, released()], ["cancelled", 1, NUMBERS]);
});
