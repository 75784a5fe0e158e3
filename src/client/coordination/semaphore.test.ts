import assert from "node:assert/strict";
import { test } from "node:test";
import { Semaphore } from "./semaphore.ts";
import { Outcome, Participants } from "./testing/participants.ts";

test("never grants more permits than the limit, and grants them in arrival order", async () => {
  const world = new Participants();
  const semaphore = () => new Semaphore(world.join().source, "a", { permits: 4 });
  const two = await world.runUntil(semaphore().acquire({ permits: 2 }));
  const one = await world.runUntil(semaphore().acquire());
  const three = new Outcome(semaphore().acquire({ permits: 3 }));
  await world.advance(10);
  const last = new Outcome(semaphore().acquire());
  await world.advance(10);
  assert.ok(three.pending && last.pending, "one permit is free, but the earlier waiter needs three");
  assert.equal(await world.runUntil(semaphore().tryAcquire()), null);
  assert.deepEqual(
    (await world.runUntil(semaphore().status())).map(({ permits, holds }) => [permits, holds]),
    [
      [2, true],
      [1, true],
      [3, false],
      [1, false],
    ],
  );
  await world.runUntil(one.release());
  await world.advance(10);
  assert.ok(three.pending);
  await world.runUntil(two.release());
  await world.advance(10);
  assert.ok(three.value?.held && last.value?.held);
});

test("when a waiter in the middle of the queue crashes, the waiter behind it acquires the free permit", async () => {
  const world = new Participants();
  const semaphore = (source = world.join().source) => new Semaphore(source, "a", { permits: 2 });
  const first = await world.runUntil(semaphore().acquire());
  const middle = world.join();
  new Outcome(semaphore(middle.source).acquire({ permits: 2 }));
  await world.advance(10);
  const last = new Outcome(semaphore().acquire());
  await world.advance(10);
  assert.ok(last.pending);
  middle.process.kill();
  await world.advance(8_000);
  assert.ok(last.value?.held && first.held);
});

test("in a long wait queue, the keys read and events received per waiter are bounded by the number of permits", async ({
  mock,
}) => {
  const world = new Participants();
  const { source, store } = world.join();
  const semaphore = new Semaphore(source, "a", { permits: 3 });
  const first = await world.runUntil(semaphore.acquire({ permits: 3 }));
  const txn = mock.method(store, "txn");
  let done = 0;
  const all = Array.from({ length: 50 }, (_, index) =>
    semaphore.run(
      async () => {
        done++;
      },
      { permits: 1 + (index % 3), timeoutMs: 60_000 },
    ),
  );
  await world.advance(100);
  assert.equal(done, 0);
  await world.runUntil(first.release());
  await world.runUntil(Promise.all(all));
  assert.equal(done, 50);
  const replies = await Promise.all(txn.mock.calls.map(async ({ result }) => await result));
  const responses = replies.flatMap((reply) => reply?.responses ?? []);
  const keysRead = responses.map((response) => (response.type === "range" ? response.result.kvs.length : 0));
  assert.ok(Math.max(...keysRead) <= 3, `a single read returned ${Math.max(...keysRead)} keys`);
  const { events } = world.server.hub.counters;
  assert.ok(events <= 50 * 2 * 3, `the waiters received ${events} watch events`);
});

test("rejects a limit that differs from the one in use, and invalid permit counts", async () => {
  const world = new Participants();
  const { source } = world.join();
  await world.runUntil(new Semaphore(source, "a", { permits: 2 }).acquire());
  await assert.rejects(world.runUntil(new Semaphore(source, "a", { permits: 3 }).acquire()), {
    code: "MISMATCH",
    message: /has 2 permits, not 3/,
  });
  assert.throws(() => new Semaphore(source, "a", { permits: 0 }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(
    new Semaphore(source, "a", { permits: 2 }).acquire({ permits: 3 }),
    /permits is 3: give a whole number from 1 to 2/,
  );
});

test("lost responses neither acquire a permit twice nor leave an orphaned key", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 500 }] as const) {
    const world = new Participants();
    const { source, store } = world.join();
    await world.runUntil(source.current());
    store.faults.nextWrites(outcome, outcome, outcome);
    const semaphore = new Semaphore(source, "a", { permits: 1, label: "zweite, ü" });
    const permit = await world.runUntil(semaphore.acquire());
    assert.equal((await world.runUntil(semaphore.status()))[0]?.label, "zweite, ü");
    await world.advance(2_000);
    assert.deepEqual(world.keys("semaphore/a//line/"), [permit.key]);
  }
});

test("run() holds a permit while the callback runs, then releases it", async () => {
  const world = new Participants();
  const { source } = world.join();
  const semaphore = new Semaphore(source, "a", { permits: 1 });
  assert.equal(await world.runUntil(semaphore.run(async (permit) => permit.held)), true);
  assert.deepEqual(world.keys("semaphore/a//line/"), []);
});
