import assert from "node:assert/strict";
import { test } from "node:test";
import { Kv } from "../kv/kv.ts";
import { Election } from "./election.ts";
import { MultiLock } from "./multi-lock.ts";
import { Mutex } from "./mutex.ts";
import { ReadWriteLock } from "./read-write-lock.ts";
import { Semaphore } from "./semaphore.ts";
import { Participants } from "./testing/participants.ts";

const KINDS = {
  "a lock": (source, use) => new Mutex(source, "a").run(use),
  "a reentrant lock": (source, use) => {
    const lock = new Mutex(source, "a", { reentrant: true });
    return lock.run(() => lock.run(use));
  },
  "a read lock": (source, use) => new ReadWriteLock(source, "a").read.run(use),
  "a write lock": (source, use) => new ReadWriteLock(source, "a").write.run(use),
  "a permit": (source, use) => new Semaphore(source, "a", { permits: 2 }).run(use),
  "a multi-lock": (source, use) => new MultiLock(source, ["a", "b"]).run(({ locks }) => use(locks.get("b"))),
  "a leadership": (source, use) => new Election(source, "a").run(use),
};

for (const [kind, run] of Object.entries(KINDS)) {
  test(`run() of ${kind} rejects if its key was deleted`, async () => {
    const world = new Participants();
    const kv = Kv.on(world.client().store);
    const running = run(world.join().source, ({ key }) => kv.delete(key));
    await assert.rejects(world.runUntil(running), { code: "EVICTED", message: /the function has finished/ });
  });

  test(`run() of ${kind} resolves if the response to its release was lost`, async () => {
    const world = new Participants();
    const { source } = world.join();
    const running = run(source, async () => (source.store.faults.nextWrites("applied", "applied"), "done"));
    assert.equal(await world.runUntil(running), "done");
  });
}

test("the function's own error wins over the deleted key", async () => {
  const world = new Participants();
  const kv = Kv.on(world.client().store);
  const running = new Mutex(world.join().source, "a").run(async ({ key }) => {
    await kv.delete(key);
    throw new Error("declined");
  });
  await assert.rejects(world.runUntil(running), /declined/);
});
