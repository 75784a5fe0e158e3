import assert from "node:assert/strict";
import { test } from "node:test";
import { rangeRequest } from "../../kv/requests.ts";
import { RateLimiter } from "../rate-limiter.ts";
import { Limiters } from "../testing/limiters.ts";
import { Outcome } from "../testing/participants.ts";

const HOUR = { limit: 100, windowMs: 3_600_000 };
const AMPLE = { ...HOUR, limit: 1e9 };

function countOf(world: Limiters, name = "r"): number {
  return Number(world.server.keyspace.range(rangeRequest(`rate/${name}//window`)).kvs[0]?.value);
}

test("a call counts its cost, and a denied call counts nothing", async () => {
  const world = new Limiters();
  const [a, b] = world.three(HOUR);
  const take = ({ limiter }: typeof a, cost: number) => world.runUntil(limiter.tryAcquire({ cost }));
  assert.deepEqual(
    [await take(a, 60), await take(b, 41), await take(b, 30), await take(a, 11)],
    [true, false, true, false],
  );
  assert.deepEqual(await world.runUntil(Promise.all([11, 6, 6, 4].map((cost) => a.limiter.tryAcquire({ cost })))), [
    false,
    true,
    false,
    true,
  ]);
  assert.equal(countOf(world), 100);
});

test("a bare number, a cost that could never be admitted, and an invalid pause, are refused before any request", async () => {
  const [a] = new Limiters().three(HOUR);
  const refusal = { code: "INVALID_ARGUMENT", message: /cost is .*from 1 to the limit, 100/ };
  for (const cost of [101, 0, 1.5, Number.NaN]) {
    await assert.rejects(a.limiter.acquire({ cost }), refusal);
    await assert.rejects(a.limiter.tryAcquire({ cost }), refusal);
  }
  for (const method of ["acquire", "tryAcquire"] as const) {
    await assert.rejects(a.limiter[method](60 as never), { code: "INVALID_ARGUMENT", message: /\{ cost: 60 \}/ });
  }
  for (const ms of [-1, Number.NaN, 365 * 86_400_000 + 1]) await assert.rejects(a.limiter.pause(ms), /365 days/);
  await a.limiter.pause(0);
  assert.equal(a.requests, 0);
});

for (const [title, limitOf, cost] of [
  ["calls without a cost", () => 1e9, undefined],
  ["calls with a cost", () => 1e9, 50],
  ["clients with different limits", (at: number) => 1e9 + at, undefined],
] as const) {
  test(`eight busy clients need at most 1.3 requests for an admission, and get equal shares: ${title}`, async () => {
    const world = new Limiters();
    const clients = Array.from({ length: 8 }, (_, at) => world.limiterClient({ ...HOUR, limit: limitOf(at) }));
    let left = 640;
    const shares = clients.map(async ({ limiter, store }) => {
      store.faults.latencyMs = () => 0.4 + (store.random.uint32() % 20) / 100;
      let share = 0;
      for (; left-- > 0; share++) await limiter.acquire(cost === undefined ? {} : { cost });
      return share;
    });
    assert.ok(Math.min(...(await world.runUntil(Promise.all(shares)))) >= 60);
    assert.equal(countOf(world), 640 * (cost ?? 1));
    const requests = clients.reduce((sum, client) => sum + client.requests, 0);
    assert.ok(requests <= 1.3 * 640, `${requests} requests`);
  });
}

for (const [title, fastClients, callers, maxWorkMs] of [
  ["seven clients that work between calls", 7, 2, 20],
  ["one client that calls without a break", 1, 1, 0],
] as const) {
  test(`a client with twice the latency is admitted to a saturated limiter beside ${title}`, async () => {
    const world = new Limiters();
    const [limit, seconds] = [10, 40];
    const shares = Array.from({ length: 1 + fastClients }, async (_, at) => {
      const { limiter, store } = world.limiterClient({ limit, windowMs: 1_000 });
      store.faults.latencyMs = () => (at === 0 ? 2 : 1) * (0.45 + (store.random.uint32() % 10) / 100);
      let share = 0;
      const call = async (): Promise<void> => {
        for (await limiter.acquire(); world.timeline.now < seconds * 1_000; await limiter.acquire()) {
          share++;
          const workMs = maxWorkMs && store.random.uint32() % maxWorkMs;
          if (workMs > 0) await new Promise<void>((resolve) => store.clock.after(workMs, resolve));
        }
      };
      await Promise.all(Array.from({ length: callers }, call));
      return share;
    });
    const counts = await world.runUntil(Promise.all(shares));
    assert.ok(Math.min(...counts) >= 10, `${counts.join(", ")} admissions`);
    assert.equal(
      counts.reduce((sum, count) => sum + count),
      limit * seconds,
    );
  });
}

test("busy clients with unrelated costs all make progress", async () => {
  const world = new Limiters();
  let [left, total] = [300, 0];
  const shares = world.three(AMPLE).map(async ({ limiter, store }) => {
    store.faults.latencyMs = () => 0.4 + (store.random.uint32() % 20) / 100;
    let share = 0;
    for (; left-- > 0; share++) {
      const cost = 1 + (store.random.uint32() % 1_000);
      await limiter.acquire({ cost });
      total += cost;
    }
    return share;
  });
  const counts = await world.runUntil(Promise.all(shares));
  assert.ok(Math.min(...counts) >= 20, `${counts.join(", ")} admissions`);
  assert.equal(countOf(world), total);
});

test("a remembered window denies no call after it has been deleted", async () => {
  const world = new Limiters();
  const [a] = world.three(HOUR);
  await world.runUntil(a.limiter.acquire({ cost: 100 }));
  const [kv] = world.server.keyspace.range(rangeRequest("rate/r//window")).kvs;
  await world.runUntil(a.store.revokeLease(kv?.lease ?? 0n));
  assert.equal(await world.runUntil(a.limiter.tryAcquire()), true);
});

test("a client that remembers one window also counts in a further one", async () => {
  const world = new Limiters();
  const [short, long] = [
    world.limiterClient({ limit: 9, windowMs: 5_000 }),
    world.limiterClient({ ...HOUR, limit: 9 }),
  ];
  for (const { limiter } of [short, long, short]) await world.runUntil(limiter.acquire());
  await world.advance(6_000);
  assert.equal((await world.runUntil(long.limiter.status())).remaining, 7);
});

test("an idle client reads before it counts, so a call waits through a short outage", async () => {
  const world = new Limiters();
  const [a] = world.three(HOUR);
  await world.runUntil(a.limiter.acquire());
  await world.advance(1_000);
  a.store.faults.refuse(500);
  assert.equal(await world.runUntil(a.limiter.tryAcquire()), true);
});

test("a window stays open if its first call times out just as the response arrives", async () => {
  const world = new Limiters();
  const [a, b] = world.three({ ...HOUR, limit: 5 });
  const first = new Outcome(a.limiter.tryAcquire({ timeoutMs: 100 }));
  while (world.keys("rate/").length === 0) await world.advance(0.1);
  a.process.pause();
  assert.equal(await world.runUntil(b.limiter.tryAcquire({ cost: 4 })), true);
  await world.advance(200);
  a.process.resume();
  await world.advance(1_000);
  assert.ok(first.value === true || first.code === "OUTCOME_UNKNOWN");
  assert.equal(await world.runUntil(b.limiter.tryAcquire()), false);
});

test("a new window's lease is renewed only if it would otherwise end before the window", async () => {
  for (const [windowMs, latencyMs, expected] of [
    [1_000, 0.5, 0],
    [1_000, 300, 1],
    [2_000, 0.5, 1],
  ] as const) {
    const world = new Limiters();
    const [a, b] = world.three({ limit: 1, windowMs });
    const [grant, renew] = [a.store.grantLease.bind(a.store), a.store.keepLeaseAlive.bind(a.store)];
    let renewals = 0;
    a.store.grantLease = (ttlSeconds, ...rest) => grant(Math.max(2, ttlSeconds), ...rest);
    a.store.keepLeaseAlive = (...args) => {
      renewals++;
      return renew(...args);
    };
    a.store.faults.latencyMs = () => latencyMs;
    assert.equal(await world.runUntil(a.limiter.tryAcquire()), true);
    assert.equal(renewals, expected);
    a.process.pause();
    await world.advance(windowMs - 10);
    assert.equal(await world.runUntil(b.limiter.tryAcquire()), false);
  }
});

test("the limiters of many users share requests, but each window has its own lease", async () => {
  const world = new Limiters();
  const [a] = world.three(HOUR);
  const limiters = Array.from({ length: 64 }, (_, at) => new RateLimiter(a.store, `u${at}`, { ...HOUR, limit: 17 }));
  const round = () => world.runUntil(Promise.all(limiters.map((limiter) => limiter.tryAcquire())));
  await round();
  assert.equal(world.server.keyspace.leases.size, 64);
  a.requests = 0;
  for (let n = 0; n < 16; n++) assert.ok((await round()).every(Boolean));
  assert.ok(a.requests <= 0.1 * 16 * 64, `${a.requests} requests`);
  assert.ok(!(await round()).some(Boolean));
});

test("a call that gives up in a shared request fails alone, and its error says whether it may have counted", async () => {
  const world = new Limiters();
  const [a] = world.three(HOUR);
  const limiters = Array.from({ length: 8 }, (_, at) => new RateLimiter(a.store, `u${at}`, HOUR));
  await world.runUntil(Promise.all(limiters.map((limiter) => limiter.acquire())));
  const calls: Outcome<boolean>[] = [];
  for (const [at, timeoutMs] of [50, 50, 0.5, 1.5, 50, 50, 50, 50].entries()) {
    calls.push(new Outcome((limiters[at] as RateLimiter).tryAcquire({ timeoutMs })));
    // The first two are sent at once, and the others when a response arrives.
    if (at < 2) await world.advance(0.01);
  }
  await world.advance(100);
  const results = calls.map(({ value, code }, at) => `${value ?? code} ${countOf(world, `u${at}`)}`);
  assert.deepEqual(
    results,
    Array.from(calls, () => "true 2")
      .with(2, "TIMEOUT 1")
      .with(3, "OUTCOME_UNKNOWN 2"),
  );
});

test("a pause denies the next call of every client, whatever they remember", async () => {
  const world = new Limiters();
  const [a, b, c] = world.three(HOUR);
  for (let calls = 0; calls < 10; calls++) {
    // Taking turns makes the clients expect each other's counts.
    for (const { limiter } of calls < 5 ? [a] : [a, b]) await world.runUntil(limiter.acquire());
    await world.runUntil(c.limiter.pause(60_000));
    for (const { limiter } of [a, b]) assert.equal(await world.runUntil(limiter.tryAcquire()), false);
    await world.runUntil(c.limiter.resume());
  }
  assert.equal(countOf(world), 15);
  await world.advance(100);
  assert.deepEqual([world.keys("rate/r//window."), world.server.keyspace.leases.size], [[], 1]);
});

test("a pause holds calls that already wait, and the one that ends last decides", async () => {
  const world = new Limiters();
  const [a, b, c] = world.three({ limit: 2, windowMs: 1_000 });
  await world.runUntil(a.limiter.acquire({ cost: 2 }));
  const waiting = [b.limiter.acquire({ cost: 1 }), c.limiter.acquire()].map((call) =>
    call.then(() => world.timeline.now),
  );
  await world.advance(100);
  for (const ms of [300, 4_500, 2_000]) await world.runUntil(a.limiter.pause(ms));
  for (const at of await world.runUntil(Promise.all(waiting)))
    assert.ok(at >= 4_600 && at < 4_800, `admitted at ${at}`);
});

test("resume() wakes the waiters", async () => {
  const world = new Limiters();
  const [a, b] = world.three(HOUR);
  await world.runUntil(a.limiter.pause(86_400_000));
  const calls = [b.limiter.acquire(), b.limiter.acquire({ cost: 2 })];
  await world.advance(100);
  await world.runUntil(Promise.all([a.limiter.resume(), ...calls]));
  assert.ok(world.timeline.now < 200);
});

test("status() tells what remains, and a call that waits for resetMs is admitted", async () => {
  const world = new Limiters();
  const [a, b] = world.three({ limit: 10, windowMs: 60_000 });
  const status = () => world.runUntil(b.limiter.status());
  assert.deepEqual(await status(), { remaining: 10, resetMs: 0, paused: false });
  await world.runUntil(a.limiter.acquire({ cost: 4 }));
  await world.advance(20_500);
  assert.deepEqual(await status(), { remaining: 6, resetMs: 40_000, paused: false });
  await world.runUntil(a.limiter.pause(1_500));
  assert.deepEqual(await status(), { remaining: 0, resetMs: 1_500, paused: true });
  await world.advance(2_000);
  await world.runUntil(a.limiter.acquire({ cost: 6 }));
  await world.runUntil(a.limiter.pause(1_000));
  assert.deepEqual(await status(), { remaining: 0, resetMs: 38_000, paused: true });
  await world.advance(38_000);
  assert.equal(await world.runUntil(b.limiter.tryAcquire({ cost: 10 })), true);
});
