import assert from "node:assert/strict";
import { test } from "node:test";
import { DoubleBarrier } from "./double-barrier.ts";
import { Semaphore } from "./semaphore.ts";
import { Participants } from "./testing/participants.ts";

test("a different permit count is rejected while any client holds a permit of the semaphore, and no key remains after all clients close or crash", async () => {
  const world = new Participants();
  const [creator, holder, other] = [world.join(), world.join(), world.join()];
  for (const { source } of [creator, holder])
    await world.runUntil(new Semaphore(source, "a", { permits: 20 }).acquire());
  await world.runUntil(creator.source.close());
  const acquire = (permits: number) => world.runUntil(new Semaphore(other.source, "a", { permits }).acquire());
  for (const permits of [1, 2, 3, 200])
    await assert.rejects(acquire(permits), { code: "MISMATCH", message: /has 20 permits/ });
  assert.ok((await acquire(20)).held);
  holder.process.kill();
  other.process.kill();
  await world.advance(20_000);
  assert.deepEqual(world.keys(), []);
});

test("a double barrier leaves no key when its participants release without leave()", async () => {
  const world = new Participants();
  const barrier = new DoubleBarrier(world.join().source, "a", { parties: 2 });
  const [first, second] = await world.runUntil(Promise.all([barrier.enter(), barrier.enter()]));
  await world.runUntil(first.release());
  assert.deepEqual(world.keys(), [second.key, "double-barrier/a//ready"]);
  await world.runUntil(second.release());
  assert.deepEqual(world.keys(), []);
});
