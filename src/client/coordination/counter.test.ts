import assert from "node:assert/strict";
import { test } from "node:test";
import { Counter } from "./counter.ts";
import { ShardedCounter } from "./sharded-counter.ts";
import { Outcome, Participants } from "./testing/participants.ts";

test("concurrent additions from several clients are all applied, and each returns a distinct value", async () => {
  const world = new Participants();
  const numbers: bigint[] = [];
  const adds = [1, 2, 3, 4].map(async () => {
    const counter = new Counter(world.join().source, "a");
    for (let n = 0; n < 5; n++) numbers.push(await counter.add());
  });
  await world.runUntil(Promise.all(adds));
  assert.deepEqual(
    numbers.map(Number).sort((a, b) => a - b),
    Array.from({ length: 20 }, (_, at) => at + 1),
  );
});

test("12 clients that add concurrently all finish their 20 additions within 60 s", async () => {
  const world = new Participants();
  const adds = Array.from({ length: 12 }, async () => {
    const { source, store } = world.join();
    store.faults.latencyMs = () => 2 + (source.store.random.uint32() % 5);
    const counter = new Counter(source, "a");
    for (let n = 0; n < 20; n++) await counter.add();
  });
  await world.runUntil(Promise.all(adds));
  assert.ok(world.timeline.now < 60_000, `240 adds took ${world.timeline.now} ms`);
});

test("an addition whose response is lost is applied exactly once, whether the request was applied, dropped or delayed", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 0.6 }, { lateMs: 500 }] as const) {
    const world = new Participants();
    const { source, store } = world.join();
    const counter = new Counter(source, "a");
    await world.runUntil(counter.add(5));
    store.faults.nextWrites(outcome, outcome, outcome);
    assert.equal(await world.runUntil(counter.add(7)), 12n, `after ${JSON.stringify(outcome)}`);
    await world.advance(2_000);
    assert.equal(await world.runUntil(new Counter(world.join().source, "a").get()), 12n);
  }
});

test("an addition whose deadline passes mid-call fails with OUTCOME_UNKNOWN, or with TIMEOUT and no effect", async () => {
  const codes = new Set<string | undefined>();
  for (let timeoutMs = 0; timeoutMs < 0.5; timeoutMs += 0.01) {
    const world = new Participants();
    const { source, store } = world.join();
    const counter = new Counter(source, "a");
    await world.runUntil(counter.add(4));
    // The clock advances on every read, so the deadline can pass without a timer firing.
    const now = store.clock.now.bind(store.clock);
    let clockReads = 0;
    store.clock.now = () => now() + 0.01 * ++clockReads;
    const add = new Outcome(counter.add(1, { timeoutMs }));
    await world.advance(5_000);
    codes.add(add.code);
    const sum = await world.runUntil(new Counter(world.join().source, "a").get());
    if (add.code === undefined) assert.equal(sum, 5n, `succeeded with a timeout of ${timeoutMs} ms`);
    else if (add.code === "TIMEOUT") assert.equal(sum, 4n, `reported TIMEOUT with a timeout of ${timeoutMs} ms`);
    else assert.equal(add.code, "OUTCOME_UNKNOWN", `in ${timeoutMs} ms`);
  }
  assert.deepEqual(codes, new Set(["OUTCOME_UNKNOWN", "TIMEOUT"]));
});

test("counters that share a session do not mistake each other's writes for their own", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  await world.runUntil(new Counter(source, "a").add(0));
  store.faults.nextWrites("applied", "lost", "applied");
  const adds = Array.from({ length: 6 }, () => new Counter(source, "a").add());
  await world.runUntil(Promise.all(adds));
  assert.equal(await world.runUntil(new Counter(source, "a").get()), 6n);
});

test("an addition whose response is lost counts once, even if the same session writes again before the loss is reported", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  await world.runUntil(new Counter(source, "a").add(0));
  const slow = new Counter(source, "a");
  await world.runUntil(slow.get());
  // The write is applied immediately, but the loss of its response is reported much later.
  const latencies = [0.5, 50];
  store.faults.latencyMs = () => latencies.shift() ?? 0.5;
  store.faults.nextWrites("applied");
  const first = slow.add(1);
  await world.advance(1);
  const second = new Counter(source, "a").add(10);
  await world.runUntil(Promise.all([first, second]));
  assert.equal(await world.runUntil(slow.get()), 11n);
});

test("an addition fails with OUTCOME_UNKNOWN if it times out in flight, or if its session expires before its outcome is known", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  const counter = new Counter(source, "a");
  await world.runUntil(counter.add());
  await assert.rejects(world.runUntil(counter.add(1, { timeoutMs: 0.2 })), { code: "OUTCOME_UNKNOWN" });
  const late = new Outcome(counter.add());
  store.faults.nextWrites("applied");
  await world.advance(0.1);
  store.faults.refuse(30_000);
  const other = new Outcome(counter.add());
  await world.advance(60_000);
  assert.equal(late.code, "OUTCOME_UNKNOWN");
  // It waited behind the first and was not sent in that session.
  assert.equal(other.value, await world.runUntil(counter.get()));
});

test("an addition that timed out during an outage is not applied after the outage", async () => {
  const world = new Participants();
  const { source, store } = world.join(600_000);
  const counter = new Counter(source, "a");
  await world.runUntil(counter.add());
  store.faults.refuse(30_000);
  await assert.rejects(world.runUntil(counter.add(1, { timeoutMs: 1_000 })), { code: "OUTCOME_UNKNOWN" });
  await world.advance(60_000);
  assert.equal(await world.runUntil(counter.get()), 1n);
  assert.equal(await world.runUntil(counter.add()), 2n);
});

test("a counter supports values above 2^53 and rejects fractions", async () => {
  const world = new Participants();
  const { source } = world.join();
  const counter = new Counter(source, "a");
  assert.equal(await world.runUntil(counter.get()), 0n);
  await world.runUntil(counter.add(2n ** 64n));
  assert.equal(await world.runUntil(counter.add(-1)), 2n ** 64n - 1n);
  assert.equal(await world.runUntil(counter.set(3)), 2n ** 64n - 1n);
  await assert.rejects(counter.add(0.5), { code: "INVALID_ARGUMENT" });
});

test("a counter batches concurrent additions and returns each caller's own result", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  const counter = new Counter(source, "a");
  await world.runUntil(counter.add(0));
  const before = world.server.keyspace.revision;
  store.faults.nextWrites("applied");
  const numbers = await world.runUntil(Promise.all(Array.from({ length: 100 }, (_, at) => counter.add(at))));
  let sum = 0;
  for (const [at, number] of numbers.entries()) {
    sum += at;
    assert.equal(number, BigInt(sum));
  }
  assert.equal(await world.runUntil(counter.get()), BigInt(sum));
  // One revision for the batched addition, and one for the write to the session generation key after the lost response.
  assert.equal(world.server.keyspace.revision - before, 2);
  await assert.rejects(world.runUntil(counter.add(1, { timeoutMs: 0.2 })), { code: "OUTCOME_UNKNOWN" });
  await world.advance(10);
  const inFlight = counter.add(1);
  await Promise.resolve();
  await assert.rejects(world.runUntil(counter.add(1, { timeoutMs: 0.2 })), { code: "TIMEOUT" });
  await world.runUntil(inFlight);
  assert.equal(await world.runUntil(counter.get()), BigInt(sum + 2));
  const controller = new AbortController();
  controller.abort();
  await assert.rejects(counter.add(1, { signal: controller.signal }), { code: "ABORTED" });
});

test("a sharded counter sums the additions of all clients", async () => {
  const world = new Participants();
  const adds = [1, 2, 3].map(async () => {
    const { source, store } = world.join();
    const counter = new ShardedCounter(source, "a", { shards: 4 });
    await counter.add(0);
    for (let n = 1; n <= 10; n++) {
      if (n % 3 === 0) store.faults.nextWrites("applied");
      await counter.add(n);
    }
  });
  await world.runUntil(Promise.all(adds));
  assert.equal(await world.runUntil(new ShardedCounter(world.join().source, "a").get()), 165n);
  assert.throws(() => new ShardedCounter(world.join().source, "a", { shards: 0 }), { code: "INVALID_ARGUMENT" });
});

test("an addition that finds the shared session's lease expired is retried on a new session", async () => {
  const world = new Participants();
  const { source } = world.join();
  const counter = new Counter(source, "c");
  assert.equal(await world.runUntil(counter.add()), 1n);
  // Simulates a machine that was suspended: the lease has expired, but the local clock has not advanced.
  world.server.expire((await world.runUntil(source.current())).id);
  assert.equal(await world.runUntil(counter.add()), 2n);
  const session = await world.runUntil(source.current());
  world.server.expire(session.id);
  assert.equal(await world.runUntil(new Counter(session, "c").add().catch(({ code }) => code)), "SESSION_LOST");
});
