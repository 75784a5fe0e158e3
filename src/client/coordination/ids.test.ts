import assert from "node:assert/strict";
import { test } from "node:test";
import { BlockIds } from "./block-ids.ts";
import { RateLimiter } from "./rate-limiter.ts";
import { SnowflakeIds } from "./snowflake-ids.ts";
import { Outcome, Participants } from "./testing/participants.ts";

test("block IDs are unique across generators and increase within each", async () => {
  const world = new Participants();
  const issued: bigint[] = [];
  const clients = [1, 2, 3].map(async () => {
    const { source, store } = world.join();
    await source.current();
    store.faults.nextWrites("applied");
    const ids = new BlockIds(source, "i", { blockSize: 4 });
    const mine = await Promise.all(Array.from({ length: 10 }, () => ids.next()));
    assert.deepEqual(
      mine,
      mine.toSorted((a, b) => Number(a - b)),
    );
    issued.push(...mine);
  });
  await world.runUntil(Promise.all(clients));
  assert.equal(new Set(issued).size, 30);
  assert.ok(issued.every((id) => id >= 1n && id <= 36n));
});

test("snowflake IDs stay unique when successive processes reuse a worker ID and each one's clock is behind the previous one's", async () => {
  const world = new Participants();
  const issued: bigint[] = [];
  for (let incarnation = 0; incarnation < 5; incarnation++) {
    const { source, store, rate, process } = world.join();
    rate.wallShiftMs = -1_000_000 * incarnation;
    const ids = new SnowflakeIds(source, "i");
    // Fix the random choice among the 1024 worker IDs, so that every process tries the same one first.
    store.random.uint32 = () => 7;
    let last = 0n;
    for (let n = 0; n < 3_000; n++) {
      const id = await world.runUntil(ids.next());
      assert.ok(id > last);
      last = id;
      issued.push(id);
      if (n === 1_500) await world.advance(20_000);
    }
    process.kill();
    await world.advance(10_000);
  }
  assert.equal(new Set(issued).size, issued.length);
  assert.ok(issued.every((id) => id > 0n && id < 2n ** 63n));
  assert.deepEqual(world.keys("snowflake/i//until/"), ["snowflake/i//until/7"]);
});

test("concurrent generators get different worker IDs, and a generator recovers after losing its session", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  for (const { store } of [one, two]) store.random.uint32 = () => 1_023;
  const [a, b] = [new SnowflakeIds(one.source, "i"), new SnowflakeIds(two.source, "i")];
  const workerOf = (id: bigint): bigint => (id >> 12n) & 1_023n;
  assert.equal(workerOf(await world.runUntil(a.next())), 1_023n);
  assert.equal(workerOf(await world.runUntil(b.next())), 0n);
  one.store.faults.refuse(20_000);
  await world.advance(21_000);
  const id = await world.runUntil(a.next());
  assert.ok(id > 0n);
});

test("a generator's snowflake IDs increase even if its clock goes back and its worker ID changes", async () => {
  const world = new Participants();
  const { source, store, rate } = world.join();
  const ids = new SnowflakeIds(source, "i");
  let last = 0n;
  for (const worker of [9, 5, 3]) {
    store.random.uint32 = () => worker;
    for (let n = 0; n < 3; n++) {
      const id = await world.runUntil(ids.next());
      assert.ok(id > last, `${id} was issued after ${last}`);
      assert.equal((id >> 12n) & 1_023n, BigInt(worker));
      last = id;
    }
    rate.wallShiftMs -= 1_000_000;
    store.faults.refuse(20_000);
    await world.advance(21_000);
  }
});

test("a next() call that is aborted or times out rejects promptly and does not affect other callers", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  for (const ids of [new BlockIds(source, "i"), new SnowflakeIds(source, "i")]) {
    store.faults.latencyMs = () => 50;
    const controller = new AbortController();
    const aborted = new Outcome(ids.next({ signal: controller.signal }));
    const [timedOut, waiting] = [new Outcome(ids.next({ timeoutMs: 10 })), new Outcome(ids.next())];
    controller.abort();
    await world.advance(20);
    assert.deepEqual([aborted.code, timedOut.code], ["ABORTED", "TIMEOUT"]);
    await world.advance(1_000);
    assert.ok((waiting.value ?? 0n) > 0n);
  }
});

test("a worker ID is released if its initialization fails", async () => {
  const world = new Participants();
  const { source, store } = world.join(60_000);
  await world.runUntil(source.current());
  const ids = new SnowflakeIds(source, "i");
  // The generator claims a worker ID, but then cannot read the time from which that ID may be used.
  store.faults.nextWrites("applied");
  const first = new Outcome(ids.next());
  await world.advance(2.5);
  store.faults.refuse(20_000);
  await world.runUntil(first.settled);
  assert.equal(first.code, "TIMEOUT");
  await world.advance(30_000);
  assert.ok((await world.runUntil(ids.next())) > 0n);
  assert.equal(world.keys("snowflake/i//worker/").length, 1);
});

test("a rate limiter admits at most `limit` calls per window across all clients", async () => {
  const world = new Participants();
  const limiter = () => new RateLimiter(world.client().store, "r", { limit: 3, windowMs: 2_000 });
  const results = await world.runUntil(Promise.all(Array.from({ length: 6 }, () => limiter().tryAcquire())));
  assert.equal(results.filter(Boolean).length, 3);
  const waiting = new Outcome(
    limiter()
      .acquire()
      .then(() => world.timeline.now),
  );
  await world.advance(1_000);
  assert.ok(waiting.pending);
  await world.advance(2_000);
  assert.ok((waiting.value ?? 0) >= 2_000);
  await world.advance(3_000);
  assert.equal(world.server.keyspace.leases.size, 0, "no lease may remain after the last window has ended");
  assert.throws(() => new RateLimiter(world.client().store, "r", { limit: 0, windowMs: 1 }), {
    code: "INVALID_ARGUMENT",
  });
});

test("a rate limiter whose windowMs counts down to a fixed end admits `limit` calls in each period", async () => {
  const world = new Participants();
  const { store } = world.client();
  const admitted = [0, 0];
  for (let second = 0; second < 120; second += 4) {
    await world.advance(second * 1_000 + 2_000 - world.timeline.now);
    const limiter = new RateLimiter(store, "r", { limit: 3, windowMs: 60_000 - (world.timeline.now % 60_000) });
    if (await world.runUntil(limiter.tryAcquire())) admitted[Math.floor(second / 60)]++;
  }
  assert.deepEqual(admitted, [3, 3]);
});

test("rate limiters with two window lengths leave no key or lease behind", async () => {
  const world = new Participants();
  const { store } = world.client();
  for (const windowMs of [2_000, 10_000]) {
    assert.equal(await world.runUntil(new RateLimiter(store, "r", { limit: 3, windowMs }).tryAcquire()), true);
  }
  await world.advance(5_000);
  assert.deepEqual(world.keys("rate/"), ["rate/r//window.10000", "rate/r//window.10000-settings"]);
  await world.advance(7_000);
  assert.deepEqual([world.keys("rate/"), world.server.keyspace.leases.size], [[], 0]);
});

test("a rate limiter's window lasts at least windowMs, even if its first call is slow", async () => {
  const world = new Participants();
  const { store } = world.client();
  store.faults.latencyMs = () => 100;
  const first = new Outcome(new RateLimiter(store, "r", { limit: 3, windowMs: 1_000 }).tryAcquire());
  const isOpen = (): boolean => world.keys("rate/r//").length > 0;
  while (!isOpen()) await world.advance(10);
  const startedAt = world.timeline.now;
  while (isOpen()) await world.advance(10);
  assert.equal(first.value, true);
  assert.ok(world.timeline.now - startedAt >= 1_000, `the window lasted only ${world.timeline.now - startedAt} ms`);
});
