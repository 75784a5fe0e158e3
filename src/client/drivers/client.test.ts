import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { test } from "node:test";
import type { BackendHoldMessage } from "./diagnostics.ts";
import { permissionDenied } from "./errors.ts";
import { FakeWorld, script, TTL_MS } from "./testing/fake-backend.ts";

test("unsupported primitives are absent, and unsupported options are rejected before any request", async () => {
  const { q, backend } = new FakeWorld().connect();
  // @ts-expect-error: the backend has no driver for it
  assert.equal(q.readWriteLock, undefined);
  const calls: [() => unknown, RegExp][] = [
    [() => q.lock("a//b"), /cannot name a lock/],
    [() => q.lock("a", { prefix: "p/" } as object), /put the prefix in the name/],
    [() => q.lock("a", { session: {} } as object), /explicit sessions/],
    [() => q.lock("a").acquire({ ttl: 5 } as object), /sessionTtlMs/],
    [() => q.lock("a").acquire({ permits: 2 } as object), /"permits"/],
    [() => q.semaphore("a", { permits: 3 }).acquire({ permits: 2 }), /several permits/],
    [() => q.counter("a").get({ consistency: "serializable" } as object), /"consistency"/],
    [() => q.counter("a").add(0.5), /whole number/],
  ];
  for (const [call, message] of calls) await assert.rejects(async () => call(), { code: "INVALID_ARGUMENT", message });
  assert.equal(backend.requests, 0);
});

test("observe survives an outage, skips duplicates, and ends when the iterator returns or the client closes", async () => {
  const world = new FakeWorld();
  const { q, backend } = world.connect();
  const [first, second] = [q.election("e").observe(), q.election("e").observe()];
  assert.equal((await world.runUntil(first.next())).value, null);
  backend.fault = script(["loseRequest", "loseResponse"], undefined);
  const change = first.next();
  await world.advance(500);
  await world.runUntil(q.election("e").campaign("x"));
  assert.equal((await world.runUntil(change)).value?.value, "x");
  assert.equal((await world.runUntil(second.next())).value?.value, "x");
  assert.equal((await world.runUntil(Promise.all([first.next(), first.return()])))[0].done, true);
  assert.equal((await world.runUntil(Promise.all([second.next(), q.close()])))[0].done, true);
});

test("a delayed proclaim does not overwrite a later one, and proclaim fails with SESSION_LOST once the leader's entry is gone", async () => {
  const world = new FakeWorld();
  const { q, backend } = world.connect();
  const leadership = await world.runUntil(q.election("e").campaign());
  backend.delayMs = script([300], 1);
  await assert.rejects(world.runUntil(leadership.proclaim("old", { timeoutMs: 10 })), { code: "OUTCOME_UNKNOWN" });
  backend.fault = script(["loseResponse"], undefined);
  await world.runUntil(leadership.proclaim("new"));
  await world.advance(500);
  assert.equal((await world.runUntil(q.election("e").leader()))?.value, "new");
  world.entries.clear();
  await assert.rejects(world.runUntil(leadership.proclaim("late")), { code: "SESSION_LOST" });
  assert.equal(leadership.held, false);
});

test("a counter write is retried only if it had no effect", async () => {
  const world = new FakeWorld();
  const { q, backend } = world.connect();
  const counter = q.counter("c");
  backend.fault = script(["loseRequest"], undefined);
  assert.equal(await world.runUntil(counter.add(5)), 5n);
  assert.equal(await world.runUntil(counter.set(1)), 5n);
  await assert.rejects(counter.add(1, { signal: AbortSignal.abort() }), { code: "ABORTED" });
  backend.fault = script<ReturnType<typeof backend.fault>>(["loseRequest"], permissionDenied("no access"));
  await assert.rejects(world.runUntil(counter.add()), { code: "PERMISSION_DENIED" });
  backend.fault = () => "loseRequest";
  await assert.rejects(world.runUntil(counter.add(1, { timeoutMs: 4 })), { code: "TIMEOUT" });
  backend.fault = script(["loseResponse"], undefined);
  await assert.rejects(world.runUntil(counter.add()), { code: "OUTCOME_UNKNOWN" });
  backend.delayMs = script([1, 100], 1);
  await assert.rejects(world.runUntil(counter.add(1, { timeoutMs: 10 })), { code: "OUTCOME_UNKNOWN" });
  assert.equal(world.count, 3n);
});

test("a rate limiter waits for the next window without polling", async () => {
  const world = new FakeWorld();
  const { q, backend } = world.connect();
  const limiter = q.rateLimiter("r", { limit: 1, windowMs: 60_000 });
  assert.deepEqual(await world.runUntil(Promise.all([limiter.tryAcquire(), limiter.tryAcquire()])), [true, false]);
  await assert.rejects(world.runUntil(limiter.acquire({ timeoutMs: 0 })), { code: "TIMEOUT" });
  for (const method of ["acquire", "tryAcquire"] as const) {
    await assert.rejects(limiter[method](600 as never), { code: "INVALID_ARGUMENT", message: /\{ cost: 600 \}/ });
  }
  await world.runUntil(limiter.acquire());
  assert.equal(backend.requests, 5);
});

test("lock acquisitions, releases, losses and retries are published on the diagnostics channels", async (t) => {
  const events: string[] = [];
  for (const event of ["acquired", "lost", "released", "retry"]) {
    const listener = (message: unknown): void => {
      events.push(`${event} ${(message as BackendHoldMessage).error?.code ?? (message as BackendHoldMessage).what}`);
    };
    subscribe(`quorate:backend:${event}`, listener);
    t.after(() => unsubscribe(`quorate:backend:${event}`, listener));
  }
  const world = new FakeWorld();
  const { q, backend } = world.connect();
  backend.fault = script(["loseRequest"], undefined);
  await world.runUntil(q.lock("a").run(async () => undefined));
  await world.runUntil(q.lock("b").acquire());
  for (const { lease } of world.entries.values()) lease.expiresAt = 0;
  await world.advance(TTL_MS / 2);
  assert.deepEqual(events, [
    "retry UNAVAILABLE",
    'acquired lock "a"',
    "released RELEASED",
    'acquired lock "b"',
    "lost SESSION_LOST",
  ]);
});
