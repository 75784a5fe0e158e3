import assert from "node:assert/strict";
import { test } from "node:test";
import { MultiLock } from "./multi-lock.ts";
import { Mutex } from "./mutex.ts";
import { Outcome, Participants } from "./testing/participants.ts";

test("clients that request the same locks in different orders do not deadlock", async () => {
  const world = new Participants();
  const clients = [
    ["a", "b"],
    ["b", "a"],
    ["b", "c", "a"],
    ["c", "a", "a"],
  ].map(async (names) => {
    const { source, store } = world.join();
    for (let round = 0; round < 5; round++) {
      await new MultiLock(source, names).run(async (locks) => {
        await new Promise<void>((resolve) => store.clock.after(10, resolve));
        assert.deepEqual([...locks.locks.keys()], [...new Set(names)].sort());
      });
    }
  });
  await world.runUntil(Promise.all(clients));
  assert.deepEqual(world.keys("lock/"), []);
});

test("a multi-lock releases the locks that it acquired if another one is unavailable", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const b = await world.runUntil(new Mutex(one.source, "b").acquire());
  const multi = new MultiLock(two.source, ["a", "b", "c"]);
  assert.equal(await world.runUntil(multi.tryAcquire()), null);
  await world.advance(10);
  assert.deepEqual(world.keys("lock/"), [b.key]);
  await assert.rejects(world.runUntil(multi.acquire({ timeoutMs: 500 })), { code: "TIMEOUT" });
  await world.advance(10);
  assert.deepEqual(world.keys("lock/"), [b.key]);
  await world.runUntil(b.release());
  const locks = await world.runUntil(multi.tryAcquire());
  assert.equal(locks?.fences.size, 3);
});

test("a multi-lock blocks a client that requests one of its locks, and is lost with its session", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const locks = await world.runUntil(new MultiLock(one.source, ["a", "b"]).acquire());
  const b = new Outcome(new Mutex(two.source, "b").acquire());
  await world.advance(100);
  assert.ok(b.pending);
  one.store.faults.refuse(60_000);
  await world.advance(10_000);
  assert.ok(b.value?.held);
  assert.ok(locks.signal.aborted);
  assert.throws(() => locks.assertHeld(), { code: "SESSION_LOST" });
  assert.throws(() => new MultiLock(one.source, []), { code: "INVALID_ARGUMENT" });
});
