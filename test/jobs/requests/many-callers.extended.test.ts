/** Counts the requests that one client makes for many concurrent calls. Runs on the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { Outcome } from "../../../src/client/coordination/testing/participants.ts";
import { Quorate } from "../../../src/core.ts";
import { FilesWorld } from "../../data/files/world.ts";

const CALLERS = 1_000;
const AMPLE = { limit: 1_000_000, windowMs: 600_000 };

function setUp(world = new MemoryWorld(), { store } = world.client()) {
  const seen = { requests: 0 };
  for (const method of ["range", "txn", "grantLease", "watch"]) {
    const send = store[method].bind(store);
    store[method] = (...args) => {
      seen.requests++;
      return send(...args);
    };
  }
  const sleep = (ms) => new Promise((resolve) => store.clock.after(ms, resolve));
  const all = (call, length = CALLERS) => world.runUntil(Promise.all(Array.from({ length }, (_, n) => call(n))));
  return { world, store, q: new Quorate(store), seen, all, sleep };
}

async function increment(tx, key = "hot") {
  const value = Number((await tx.get(key))?.value ?? 0) + 1;
  await tx.put(key, `${value}`);
  return value;
}

// Each call uses a new handle, and must return a different result.
for (const [name, requestsPerCall, call, prepare] of [
  ["counter.add", 0.01, (q) => q.counter("a").add()],
  ["per-writer add", 0.01, (q) => q.counter("a", { layout: "per-writer" }).add()],
  ["per-writer set", 0.01, (q, n) => q.counter("a", { layout: "per-writer" }).set(n + 1)],
  ["atomicValue.update", 2.3, (q) => q.atomicValue("a").update((value) => `${Number(value) + 1}`)],
  ["latch.countDown", 2.3, (q) => q.latch("a").countDown(), (q) => q.latch("a").set(CALLERS)],
  ["blockIds.next", 2.3, (q) => q.blockIds("a").next()],
  ["snowflakeIds.next", 2.1, (q) => q.snowflakeIds("a").next()],
  ["transaction", 4.1, (q) => q.transaction((tx) => increment(tx.on(q.kv)), { attempts: 3 })],
  ["kv.transaction", 4, (q) => q.kv.transaction(increment)],
  [
    "kv.transaction on two keys",
    6,
    (q, n) => q.kv.transaction((tx) => increment(tx, `a${n}`).then(() => increment(tx))),
  ],
] as const) {
  test(`${name} makes at most ${requestsPerCall} requests for each of 1,000 callers`, async () => {
    const { world, q, seen, all } = setUp();
    if (prepare) await world.runUntil(prepare(q));
    assert.equal(new Set(await all((n) => call(q, n))).size, CALLERS);
    assert.ok(seen.requests <= requestsPerCall * CALLERS, `${seen.requests} requests`);
  });
}

test("1,000 writes to one schedule, or drains of one instance, conflict once each", async () => {
  const { world, q, seen, all } = setUp();
  await all((n) => q.schedules.put("a", { task: "a", everyMs: 600_000 + n }));
  assert.ok(seen.requests <= 4 * CALLERS, `${seen.requests} requests`);
  await world.runUntil(q.services.register({ service: "a", id: "i", address: "127.0.0.1", port: 1 }));
  seen.requests = 0;
  await all(() => q.services.drain("a", "i"));
  assert.ok(seen.requests <= 5.1 * CALLERS, `${seen.requests} requests`);
});

test("concurrent writes and renames to one file take turns", async () => {
  const world = new FilesWorld();
  const client = world.join();
  const { seen, all } = setUp(world, client);
  const callers = 100;
  await all((n) => client.files.put("a", `${n}`), callers);
  assert.ok(seen.requests <= 8 * callers, `${seen.requests} requests`);
  await all((n) => client.files.put(`b${n}`, ""), callers);
  seen.requests = 0;
  await all((n) => client.files.rename(`b${n}`, "a", { overwrite: true }), callers);
  assert.ok(seen.requests <= 5 * callers, `${seen.requests} requests`);
});

test("1,000 additions to a sharded counter do not conflict", async () => {
  const { world, q, seen, all } = setUp();
  const counter = q.shardedCounter("a");
  await all(() => counter.add());
  assert.ok(seen.requests <= 0.01 * CALLERS, `${seen.requests} requests`);
  assert.equal(await world.runUntil(counter.get()), 1_000n);
});

test("1,000 calls to a rate limiter share their requests, and exactly the limit is admitted", async () => {
  const { q, seen, all } = setUp();
  const admitted = await all(() => q.rateLimiter("a", { ...AMPLE, limit: 700 }).tryAcquire());
  assert.deepEqual([admitted.filter(Boolean).length, seen.requests], [700, 4]);
});

test("1,000 callers that wait for a rate limiter make a few requests per window", async () => {
  const { world, q, seen, all } = setUp();
  await all(() => q.rateLimiter("a", { limit: 100, windowMs: 1_000 }).acquire());
  assert.ok(world.timeline.now >= 9_000);
  assert.ok(seen.requests <= 60, `${seen.requests} requests`);
});

test("rate limiters with one name and different limits take turns", async () => {
  const { q, seen, all } = setUp();
  assert.ok((await all((n) => q.rateLimiter("a", { ...AMPLE, limit: 5_000 + n }).tryAcquire())).every(Boolean));
  assert.ok(seen.requests <= 6 * CALLERS, `${seen.requests} requests`);
});

test("a lost response fails only the calls that it may have counted", async () => {
  const { world, store, q, all } = setUp();
  const limiter = q.rateLimiter("a", { ...AMPLE, limit: 3 });
  await world.runUntil(limiter.acquire());
  store.faults.nextWrites("applied");
  const results = await all(() => limiter.tryAcquire().catch(({ code }) => code), 3);
  assert.deepEqual(results, ["OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN", false]);
});

test("a rate limiter's waiter that gives up does not end the wait of the others", async () => {
  const { q, all } = setUp();
  const limiter = q.rateLimiter("a", { limit: 1, windowMs: 1_000 });
  const results = await all((n) => limiter.acquire({ timeoutMs: [50, 0, 50, 5_000][n] }).catch(({ code }) => code), 4);
  assert.deepEqual(results, [undefined, "TIMEOUT", "TIMEOUT", undefined]);
});

for (const [name, key, call] of [
  ["counter", "counter/a//value", (q, options) => q.counter("a").add(1, options)],
  ["rate limiter", "rate/a//window", (q, options) => q.rateLimiter("a", AMPLE).tryAcquire(options)],
  ["transaction", "hot", (q, options) => q.kv.transaction(increment, options)],
] as const) {
  test(`each caller of a ${name} keeps its timeout and signal, and its error says whether it may have written`, async () => {
    const { world, q, all, sleep } = setUp();
    const codes = await all(async (n) => {
      const limitMs = n % 3 === 2 ? 60_000 : 0.13 * (n + 1);
      const controller = new AbortController();
      void sleep(limitMs).then(() => controller.abort());
      const outcome = new Outcome(call(q, n % 2 === 0 ? { timeoutMs: limitMs } : { signal: controller.signal }));
      await outcome.settled;
      assert.ok(world.timeline.now <= limitMs + 0.01, `call ${n} ended at ${world.timeline.now}`);
      if (n % 3 === 2) assert.equal(outcome.code, undefined);
      return outcome.code;
    }, 120);
    await world.advance(1_000);
    const count = (wanted) => codes.filter((code) => code === wanted).length;
    const unreported = Number((await world.runUntil(q.kv.get(key))).value) - count(undefined);
    assert.ok(count("TIMEOUT") > 0 && count("ABORTED") > 0);
    assert.ok(unreported >= 0 && unreported <= count("OUTCOME_UNKNOWN"), `${unreported} unreported writes`);
  });

  test(`a client that keeps a ${name} busy does not starve another client`, async () => {
    const { world, store, q, all, sleep } = setUp();
    const other = setUp(world);
    store.faults.latencyMs = other.store.faults.latencyMs = () => 1 + (store.random.uint32() % 100) / 50;
    let isDone = false;
    await all(async (n) => {
      if (n === 0) {
        await sleep(50);
        await call(other.q, { timeoutMs: 3_000 }).finally(() => (isDone = true));
      }
      for (;;) {
        if (isDone) return;
        await call(q, {});
      }
    }, 20);
    assert.ok(other.seen.requests < 50, `${other.seen.requests} requests`);
  });
}

test("a transaction's retry can wait for transactions that are queued behind it", async () => {
  const { world, q } = setUp();
  let runs = 0;
  const outer = q.kv.transaction(async (tx) => {
    const value = await increment(tx);
    if (++runs <= 2) await Promise.all([1, 2, 3].map(() => q.kv.transaction(increment)));
    return value;
  });
  assert.equal(await world.runUntil(outer), 7);
});

test("an update's callback can start another update, and its error reaches only its own caller", async () => {
  const { world, q, all } = setUp();
  const append = (value) => `${value ?? ""}x`;
  let nested: Promise<unknown> | undefined;
  const failing = () => {
    nested ??= q.atomicValue("a").update(append);
    throw new Error("refused");
  };
  const results = await all(
    (n) =>
      q
        .atomicValue("a")
        .update(n === 1 ? failing : append)
        .catch(String),
    3,
  );
  assert.deepEqual([...results, await world.runUntil(nested)], ["x", "Error: refused", "xx", "xxx"]);
});
