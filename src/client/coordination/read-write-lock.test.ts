import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadWriteLock } from "./read-write-lock.ts";
import { Outcome, Participants } from "./testing/participants.ts";

test("readers share the lock, a writer holds it alone, and both acquire it in order of arrival", async () => {
  const world = new Participants();
  const lock = () => new ReadWriteLock(world.join().source, "a");
  const r1 = await world.runUntil(lock().read.acquire());
  const r2 = await world.runUntil(lock().read.acquire());
  const w3 = new Outcome(lock().write.acquire());
  await world.advance(10);
  const r4 = new Outcome(lock().read.acquire());
  await world.advance(10);
  const r5 = new Outcome(lock().read.acquire());
  await world.advance(10);
  const w6 = new Outcome(lock().write.acquire());
  await world.advance(10);
  assert.deepEqual(
    [w3, r4, r5, w6].map(({ pending }) => pending),
    [true, true, true, true],
  );
  await world.runUntil(r1.release());
  await world.advance(10);
  assert.ok(w3.pending);
  await world.runUntil(r2.release());
  await world.advance(10);
  assert.ok(w3.value?.held);
  assert.ok(r4.pending && r5.pending);
  await world.runUntil(w3.value.release());
  await world.advance(10);
  assert.ok(r4.value?.held && r5.value?.held && w6.pending);
  await world.runUntil(r4.value.release());
  await world.runUntil(r5.value.release());
  await world.advance(10);
  assert.ok(w6.value?.held);
});

test("when a waiting writer's lease expires, the next writer keeps waiting for the holder (etcd 16221)", async () => {
  const world = new Participants();
  const [holder, middle, last] = [world.join(), world.join(), world.join()];
  const first = await world.runUntil(new ReadWriteLock(holder.source, "a").write.acquire());
  new Outcome(new ReadWriteLock(middle.source, "a").write.acquire());
  await world.advance(10);
  const third = new Outcome(new ReadWriteLock(last.source, "a").write.acquire());
  await world.advance(10);
  middle.process.kill();
  await world.advance(8_000);
  assert.ok(first.held);
  assert.ok(third.pending);
  await world.runUntil(first.release());
  await world.advance(10);
  assert.ok(third.value?.held);
});

test("tryAcquire succeeds for a second reader, and returns null for a writer while readers hold the lock", async () => {
  const world = new Participants();
  const lock = () => new ReadWriteLock(world.join().source, "a");
  const reader = await world.runUntil(lock().read.tryAcquire());
  assert.ok(reader?.held);
  assert.ok((await world.runUntil(lock().read.tryAcquire()))?.held);
  assert.equal(await world.runUntil(lock().write.tryAcquire()), null);
  assert.equal((await world.runUntil(lock().status())).length, 2);
  assert.equal(
    await world.runUntil(new ReadWriteLock(world.join().source, "b").write.run(async ({ held }) => held)),
    true,
  );
});
