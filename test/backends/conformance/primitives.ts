/** Tests the behaviour of each primitive without faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { SuiteContext } from "./context.ts";
import { acquire, assertIncreasing, assertTaken, EXCLUSIVE, LIMIT, observed, roundTrips } from "./steps.ts";

export function primitives(suite: SuiteContext): void {
  test("the client has the guard and services properties only if its capabilities list them", () => {
    assert.equal("guard" in suite.a, suite.a.capabilities.guard);
    assert.equal("services" in suite.a, suite.a.capabilities.services);
  });
  exclusion(suite);
  locks(suite);
  sharedHolds(suite);
  elections(suite);
  counters(suite);
}

function exclusion(suite: SuiteContext): void {
  for (const kind of EXCLUSIVE) {
    suite.test(kind, "excludes other callers until it is released", async (name) => {
      const first = await acquire(suite.a, kind, name);
      const { signal } = first;
      await assertTaken(suite.a, kind, name);
      await assertTaken(suite.b, kind, name);
      assert.deepEqual([first.held, signal.aborted], [true, false]);
      await first.release(LIMIT);
      assert.deepEqual([first.held, signal.aborted], [false, true]);
      assert.throws(() => first.assertHeld(), { code: "RELEASED" });

      await using second = await acquire(suite.b, kind, name);
      assertIncreasing(first.fence, second.fence);
      await first.release(LIMIT);
      await assertTaken(suite.a, kind, name);
    });

    suite.test(kind, "contending clients acquire one at a time, and get increasing fencing tokens", async (name) => {
      let holders = 0;
      let lastFence = 0n;
      const contenders = [suite.a, suite.b, suite.a, suite.b].map(async (q) => {
        for (let round = 0; round < 3; round++) {
          await using hold = await acquire(q, kind, name);
          assert.equal(++holders, 1);
          assertIncreasing(lastFence, hold.fence);
          lastFence = hold.fence;
          await delay(5);
          holders--;
        }
      });
      await Promise.all(contenders);
    });
  }
}

function locks(suite: SuiteContext): void {
  suite.test("lock", "run returns the callback's result or rethrows its error, and releases the lock", async (name) => {
    const lock = suite.a.lock(name, { label: "worker 1" });
    assert.equal(await lock.run(() => suite.b.lock(name).tryAcquire(LIMIT), LIMIT), null);
    await assert.rejects(
      lock.run(() => Promise.reject(new Error("failed inside")), LIMIT),
      /failed inside/,
    );
    await using hold = await suite.b.lock(name).tryAcquire(LIMIT);
    assert.equal(hold?.held, true);
  });

  suite.test("lock", "a reentrant lock is held until its last release", async (name) => {
    const lock = suite.a.lock(name, { reentrant: true });
    const outer = await lock.acquire(LIMIT);
    assert.equal(await lock.run(async (inner) => inner.fence, LIMIT), outer.fence);
    await assertTaken(suite.b, "lock", name);
    await outer.release(LIMIT);
    await using next = await acquire(suite.b, "lock", name);
    assertIncreasing(outer.fence, next.fence);
  });

  suite.test("lock", "serves every waiter, in order of arrival if the backend is fair", async (name) => {
    await using clients = new AsyncDisposableStack();
    const holder = await acquire(suite.a, "lock", name);
    const arrivals = [0, 1, 2, 3, 4];
    const served: number[] = [];
    const waiters: Promise<unknown>[] = [];
    for (const arrival of arrivals) {
      const q = clients.use(await suite.connect());
      waiters.push(q.lock(name).run(async () => served.push(arrival), LIMIT));
      await roundTrips(q);
    }
    await Promise.all([holder.release(LIMIT), ...waiters]);
    assert.deepEqual(suite.a.capabilities.fair ? served : served.toSorted((x, y) => x - y), arrivals);
  });
}

function sharedHolds(suite: SuiteContext): void {
  suite.test("readWriteLock", "admits many readers or one writer", async (name) => {
    const [ours, theirs] = [suite.a.readWriteLock(name), suite.b.readWriteLock(name)];
    const readers = [await ours.read.acquire(LIMIT), await theirs.read.acquire(LIMIT)];
    for (const reader of readers) {
      assert.equal(await theirs.write.tryAcquire(LIMIT), null);
      await reader.release(LIMIT);
    }
    const writer = await theirs.write.acquire(LIMIT);
    assert.equal(await ours.read.tryAcquire(LIMIT), null);
    const reading = ours.read.run(async () => writer.held, LIMIT);
    await roundTrips(suite.a);
    await writer.release(LIMIT);
    assert.equal(await reading, false);
  });

  suite.test(
    "semaphore",
    "admits as many holders as it has permits, and admits a waiter when a holder other than the oldest releases",
    async (name) => {
      const [ours, theirs] = [suite.a.semaphore(name, { permits: 3 }), suite.b.semaphore(name, { permits: 3 })];
      await using first = await ours.acquire(LIMIT);
      const second = await theirs.acquire(LIMIT);
      await using third = await ours.acquire(LIMIT);
      assert.equal(await theirs.tryAcquire(LIMIT), null);
      const waiting = ours.run(async () => [first.held, second.held, third.held], LIMIT);
      await roundTrips(suite.a);
      await second.release(LIMIT);
      assert.deepEqual(await waiting, [true, false, true]);
    },
  );

  suite.test("semaphore", "rejects a permit count that differs from the current holder's", async (name) => {
    await using _permit = await suite.a.semaphore(name, { permits: 2 }).acquire(LIMIT);
    await assert.rejects(suite.b.semaphore(name, { permits: 3 }).acquire(LIMIT), { code: "MISMATCH" });
  });

  suite.test(
    "semaphore",
    "acquires several permits at once if the backend has weightedPermits, and otherwise rejects the option",
    async (name) => {
      const semaphore = suite.a.semaphore(name, { permits: 3 });
      const { weightedPermits } = suite.a.capabilities;
      const tooMany = { ...LIMIT, permits: weightedPermits ? 4 : 2 };
      await assert.rejects(async () => semaphore.acquire(tooMany), { code: "INVALID_ARGUMENT" });
      if (!weightedPermits) return;
      await using _two = await semaphore.acquire({ ...LIMIT, permits: 2 });
      assert.equal(await semaphore.tryAcquire({ ...LIMIT, permits: 2 }), null);
      await using _one = await semaphore.acquire(LIMIT);
      assert.equal(await semaphore.tryAcquire(LIMIT), null);
    },
  );
}

function elections(suite: SuiteContext): void {
  suite.test("election", "keepLeading campaigns again until the client closes", async (name) => {
    await using q = await suite.connect({});
    const fences: bigint[] = [];
    await q.election(name).keepLeading(async (leadership) => {
      await (fences.push(leadership.fence) === 1 ? leadership.resign(LIMIT) : q.close());
    });
    assert.equal(new Set(fences).size, 2);
  });

  suite.test(
    "election",
    "other clients see the leader's current value and fencing token, and no leader after it resigns",
    async (name) => {
      const election = suite.b.election(name);
      await using leaders = election.observe();
      assert.equal((await leaders.next()).value, null);
      const leadership = await suite.a.election(name).campaign("first", LIMIT);
      await observed(leaders, "first");
      for (const value of ['é 🔒 "quoted":\n{}', ""]) {
        await leadership.proclaim(value, LIMIT);
        await observed(leaders, value);
        const leader = await election.leader(LIMIT);
        assert.deepEqual([leader?.value, leader?.fence], [value, leadership.fence]);
      }
      const successor = election.run(() => observed(leaders, "second"), "second", LIMIT);
      await Promise.all([leadership.resign(LIMIT), successor]);
      await observed(leaders, null);
      await assert.rejects(leadership.proclaim("late", LIMIT), { code: "RELEASED" });
      assert.equal(await election.leader(LIMIT), null);
    },
  );
}

function counters(suite: SuiteContext): void {
  suite.test("counter", "add() and set() are exact for values above 2^53", async (name) => {
    const counter = suite.a.counter(name);
    assert.equal(await counter.get(LIMIT), 0n);
    assert.equal(await counter.add(undefined, LIMIT), 1n);
    assert.equal(await counter.add(-5, LIMIT), -4n);
    assert.equal(await counter.set(2n ** 62n, LIMIT), -4n);
    assert.equal(await counter.add(1n, LIMIT), 2n ** 62n + 1n);
    assert.equal(await suite.b.counter(name).get(LIMIT), 2n ** 62n + 1n);
  });

  suite.test("counter", "concurrent adds return distinct values", async (name) => {
    const expected = Array.from({ length: 20 }, (_, index) => BigInt(index + 1));
    const adds = expected.map((value) => (value % 2n === 0n ? suite.a : suite.b).counter(name).add(1, LIMIT));
    assert.deepEqual(new Set(await Promise.all(adds)), new Set(expected));
  });

  suite.test("rateLimiter", "admits no more than the limit across all clients", async (name) => {
    const options = { limit: 3, windowMs: 600_000 };
    const clients = [suite.a, suite.b, suite.a, suite.b, suite.a];
    const admitted = await Promise.all(clients.map((q) => q.rateLimiter(name, options).tryAcquire(LIMIT)));
    assert.equal(admitted.filter(Boolean).length, 3);
    await assert.rejects(suite.a.rateLimiter(name, options).acquire({ timeoutMs: 0 }), { code: "TIMEOUT" });
  });

  suite.test("rateLimiter", "counts costs, and reports what remains", async (name) => {
    const options = { limit: 100, windowMs: 600_000 };
    const [a, b] = [suite.a.rateLimiter(name, options), suite.b.rateLimiter(name, options)];
    assert.deepEqual(await a.status(LIMIT), { remaining: 100, resetMs: 0, paused: false });
    assert.equal(await a.tryAcquire({ ...LIMIT, cost: 60 }), true);
    assert.equal(await b.tryAcquire({ ...LIMIT, cost: 41 }), false);
    const { remaining, resetMs } = await b.status(LIMIT);
    assert.ok(remaining === 40 && resetMs > 300_000 && resetMs <= 600_001, `${remaining} for ${resetMs} ms`);
    assert.deepEqual([await b.tryAcquire({ ...LIMIT, cost: 40 }), await a.tryAcquire(LIMIT)], [true, false]);
    await assert.rejects(a.tryAcquire({ cost: 101 }), { code: "INVALID_ARGUMENT" });
  });

  suite.test("rateLimiter", "serves waiters with a cost, or refuses them with the cause", async (name) => {
    const limiter = suite.a.rateLimiter(name, { limit: 3, windowMs: 1_000 });
    const options = { ...LIMIT, cost: 2 };
    if (suite.a.capabilities.backend === "redis")
      await assert.rejects(limiter.acquire(options), /cannot order waiters/);
    else await assert.doesNotReject(Promise.all([limiter.acquire(options), limiter.acquire(options)]));
  });

  suite.test("rateLimiter", "the longest pause holds all clients until resume(), and keeps the count", async (name) => {
    const options = { limit: 3, windowMs: 600_000 };
    const [a, b] = [suite.a.rateLimiter(name, options), suite.b.rateLimiter(name, options)];
    for (const left of [2, 1]) {
      await a.pause(3_600_000, LIMIT);
      await b.pause(1, LIMIT);
      const waiting = b.acquire(LIMIT);
      assert.equal(await b.tryAcquire(LIMIT), false);
      const { remaining, resetMs, paused } = await b.status(LIMIT);
      assert.ok(remaining === 0 && paused && resetMs > 3_000_000, `${remaining} for ${resetMs} ms`);
      await a.resume(LIMIT);
      await waiting;
      assert.equal((await a.status(LIMIT)).remaining, left);
    }
    await a.pause(200, LIMIT);
    await b.acquire(LIMIT);
    assert.equal(await a.tryAcquire(LIMIT), false);
  });

  suite.test("rateLimiter", "the limit can change while a window is open", async (name) => {
    const take = (limit: number) => suite.a.rateLimiter(name, { limit, windowMs: 600_000 }).tryAcquire(LIMIT);
    assert.deepEqual([await take(1), await take(1), await take(2), await take(2)], [true, false, true, false]);
  });

  suite.test("rateLimiter", "callers that compute windowMs from a fixed end may arrive in any order", async (name) => {
    const take = (windowMs: number) => suite.a.rateLimiter(name, { limit: 2, windowMs }).tryAcquire(LIMIT);
    assert.deepEqual([await take(599_999), await take(600_001), await take(600_002)], [true, true, false]);
  });

  suite.test("rateLimiter", "a longer window holds after the shorter one that was open has ended", async (name) => {
    const short = suite.a.rateLimiter(name, { limit: 2, windowMs: 1_000 });
    const long = suite.b.rateLimiter(name, { limit: 2, windowMs: 600_000 });
    await short.acquire(LIMIT);
    await long.acquire(LIMIT);
    // This call is the third, so it may have to wait for the short window to end.
    await long.acquire(LIMIT);
    await assert.rejects(long.acquire({ timeoutMs: 3_000 }), { code: "TIMEOUT" });
    assert.deepEqual([await long.tryAcquire(LIMIT), await short.tryAcquire(LIMIT)], [false, false]);
  });

  suite.test("rateLimiter", "a shorter window renews inside a longer one until that is full", async (name) => {
    const long = suite.a.rateLimiter(name, { limit: 3, windowMs: 600_000 });
    const short = suite.b.rateLimiter(name, { limit: 1, windowMs: 1_000 });
    await long.acquire(LIMIT);
    await short.acquire(LIMIT);
    await short.acquire(LIMIT);
    await assert.rejects(short.acquire({ timeoutMs: 3_000 }), { code: "TIMEOUT" });
    assert.equal(await long.tryAcquire(LIMIT), false);
  });

  suite.test("rateLimiter", "concurrent calls with two window lengths exceed neither limit", async (name) => {
    const take = (limit: number, windowMs: number) => suite.a.rateLimiter(name, { limit, windowMs }).tryAcquire(LIMIT);
    assert.equal(await take(6, 600_000), true);
    const admitted = await Promise.all([1, 2, 3, 4].map(() => take(2, 60_000)));
    assert.equal(admitted.filter(Boolean).length, 2);
    const more = await Promise.all([1, 2, 3, 4, 5].map(() => take(6, 600_000)));
    assert.equal(more.filter(Boolean).length, 3);
  });

  suite.test("rateLimiter", "a lower limit applies to a window that ends as the caller's would", async (name) => {
    const take = (limit: number, windowMs: number) => suite.a.rateLimiter(name, { limit, windowMs }).tryAcquire(LIMIT);
    assert.deepEqual([await take(5, 600_000), await take(2, 599_000), await take(2, 599_000)], [true, true, false]);
  });

  suite.test("rateLimiter", "a call that needs a 17th open window is denied", async (name) => {
    const take = (hours: number) =>
      suite.a.rateLimiter(name, { limit: 99, windowMs: hours * 3_600_000 }).tryAcquire(LIMIT);
    for (let hours = 1; hours <= 16; hours++) assert.equal(await take(hours), true);
    assert.deepEqual([await take(17), await take(16)], [false, true]);
  });

  suite.test(
    "rateLimiter",
    "when the current window's limit is used up, acquire() waits and then succeeds",
    async (name) => {
      const limiter = suite.a.rateLimiter(name, { limit: 1, windowMs: 1_000 });
      assert.equal(await limiter.tryAcquire(LIMIT), true);
      await assert.doesNotReject(limiter.acquire(LIMIT));
    },
  );
}
