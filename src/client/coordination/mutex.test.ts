import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { putRequest } from "../kv/requests.ts";
import { Session } from "../session/session.ts";
import { Election } from "./election.ts";
import { Mutex } from "./mutex.ts";
import { Outcome, Participants } from "./testing/participants.ts";

test("clients hold the lock one at a time, in order of arrival, and their fencing tokens follow that order", async () => {
  const world = new Participants();
  const order: string[] = [];
  const fences: bigint[] = [];
  const clients = [1, 2, 3, 4].map(async (clientNumber) => {
    const { source, store } = world.join();
    await new Promise<void>((resolve) => store.clock.after(10 * clientNumber, resolve));
    const lock = await new Mutex(source, "a").acquire();
    order.push(`${clientNumber} in`);
    fences.push(lock.fence);
    await new Promise<void>((resolve) => store.clock.after(100, resolve));
    order.push(`${clientNumber} out`);
    await lock.release();
  });
  await world.runUntil(Promise.all(clients));
  assert.deepEqual(order, ["1 in", "1 out", "2 in", "2 out", "3 in", "3 out", "4 in", "4 out"]);
  assert.deepEqual(
    fences,
    fences.toSorted((a, b) => Number(a - b)),
  );
  assert.deepEqual(world.keys("lock/"), []);
});

test("callers in the same process also exclude each other", async () => {
  const world = new Participants();
  const { source } = world.join();
  const first = await world.runUntil(new Mutex(source, "a").acquire());
  const second = new Outcome(new Mutex(source, "a").acquire());
  await world.advance(1_000);
  assert.ok(second.pending);
  await world.runUntil(first.release());
  await world.advance(10);
  assert.ok(second.value?.held);
});

test("acquiring an uncontended lock takes one round trip", async () => {
  const world = new Participants();
  const { source } = world.join();
  await world.runUntil(source.current());
  const before = world.timeline.now;
  const lock = await world.runUntil(new Mutex(source, "a").acquire());
  assert.equal(world.timeline.now - before, 1);
  await world.runUntil(lock.release());
  assert.equal(world.timeline.now - before, 2, "releasing takes one more round trip");
});

test("names that are prefixes of each other identify different locks", async () => {
  const world = new Participants();
  const { source } = world.join();
  for (const name of ["invoice", "invoice/42", "invoice/42/x", "/invoice"]) {
    await world.runUntil(new Mutex(source, name).acquire({ timeoutMs: 1_000 }));
  }
  for (const name of ["", "a/", "a//b"]) assert.throws(() => new Mutex(source, name), { code: "INVALID_ARGUMENT" });
});

test("a lock with a custom prefix waits for a key in etcd's lock format, which is named after the lease ID alone", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  const { id } = await world.runUntil(store.grantLease(60));
  await world.runUntil(store.put(putRequest(`jobs/${id.toString(16)}`, "", id)));
  const mutex = new Mutex(source, "jobs", { prefix: "jobs/" });
  assert.equal(await world.runUntil(mutex.tryAcquire()), null);
  const waiting = new Outcome(mutex.acquire());
  await world.advance(1_000);
  assert.ok(waiting.pending);
  await world.runUntil(store.revokeLease(id));
  await world.advance(10);
  assert.ok(waiting.value?.held);
});

test("an empty custom prefix, which would match every key, is rejected", () => {
  const { source } = new Participants().join();
  const prefix = { prefix: "" };
  assert.throws(() => new Mutex(source, "jobs", prefix), { code: "INVALID_ARGUMENT", message: /^lock: prefix is ""/ });
  assert.throws(() => new Election(source, "jobs", prefix), { code: "INVALID_ARGUMENT" });
});

test("tryAcquire acquires a free lock, and returns null without leaving a key if the lock is held", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const lock = await world.runUntil(new Mutex(one.source, "a").tryAcquire());
  assert.ok(lock?.held);
  assert.equal(await world.runUntil(new Mutex(two.source, "a").tryAcquire()), null);
  assert.equal(world.keys("lock/a").length, 1);
});

test("a waiter that aborts or times out leaves the wait queue, and later waiters move up", async () => {
  const world = new Participants();
  const [one, two, three] = [world.join(), world.join(), world.join()];
  const lock = await world.runUntil(new Mutex(one.source, "a").acquire());
  const controller = new AbortController();
  const second = new Outcome(new Mutex(two.source, "a").acquire({ signal: controller.signal }));
  const timedOut = new Outcome(new Mutex(two.source, "a").acquire({ timeoutMs: 500 }));
  await world.advance(100);
  const third = new Outcome(new Mutex(three.source, "a").acquire());
  await world.advance(100);
  controller.abort();
  await world.advance(1_000);
  assert.equal(second.code, "ABORTED");
  assert.equal(timedOut.code, "TIMEOUT");
  assert.equal(world.keys("lock/a").length, 2);
  await world.runUntil(lock.release());
  await world.advance(10);
  assert.ok(third.value?.held);
});

test("a holder that is paused beyond its TTL is replaced, and its next assertHeld throws", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  const second = new Outcome(new Mutex(two.source, "a").acquire());
  await world.advance(10);
  one.process.pause();
  await world.advance(10_000);
  assert.ok(second.value?.held);
  assert.throws(() => first.assertHeld(), { code: "SESSION_LOST" });
  assert.ok(first.signal.aborted);
  assert.ok(second.value.fence > first.fence);
});

test("a disconnected holder's signal is aborted before the next client acquires the lock", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  let abortedAt = 0;
  first.signal.addEventListener("abort", () => {
    abortedAt = world.timeline.now;
  });
  let grantedAt = 0;
  const second = new Outcome(new Mutex(two.source, "a").acquire());
  void second.settled.then(() => {
    grantedAt = world.timeline.now;
  });
  one.store.faults.refuse(60_000);
  await world.advance(20_000);
  assert.ok(second.value?.held);
  assert.ok(
    abortedAt > 0 && abortedAt < grantedAt,
    `the old holder's signal was aborted at ${abortedAt} ms, and the next client acquired the lock at ${grantedAt} ms`,
  );
});

test("a dead waiter blocks later waiters only until its lease expires", async () => {
  const world = new Participants();
  const [one, two, three] = [world.join(), world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  new Outcome(new Mutex(two.source, "a").acquire());
  await world.advance(10);
  const third = new Outcome(new Mutex(three.source, "a").acquire());
  await world.advance(10);
  two.process.kill();
  await world.advance(7_000);
  assert.ok(third.pending, "the preceding waiter has expired, but the lock is still held");
  await world.runUntil(first.release());
  await world.advance(10);
  assert.ok(third.value?.held);
});

test("a waiter that loses the shared session rejoins the queue; one with a dedicated session fails with SESSION_LOST", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  const session = await world.runUntil(Session.open(two.store, { ttlMs: 6_000 }));
  const shared = new Outcome(new Mutex(two.source, "a").acquire());
  const dedicated = new Outcome(new Mutex(two.source, "a", { session }).acquire());
  await world.advance(100);
  for (const lease of world.server.keyspace.leases.list()) {
    if (lease.id !== first.session.id) world.server.expire(lease.id);
  }
  await world.advance(5_000);
  assert.equal(dedicated.code, "SESSION_LOST");
  assert.ok(shared.pending);
  assert.equal(world.keys("lock/a").length, 2);
  await world.runUntil(first.release());
  await world.advance(10);
  assert.ok(shared.value?.held);
});

test("a waiter whose lease has expired is not granted the lock, even before it has noticed the expiry", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  const session = await world.runUntil(Session.open(two.store, { ttlMs: 60_000 }));
  const waiting = new Outcome(new Mutex(two.source, "a", { session }).acquire());
  await world.advance(100);
  world.server.expire(session.id);
  await world.runUntil(first.release());
  await world.advance(100);
  assert.equal(waiting.value, undefined);
  assert.equal(waiting.code, "SESSION_LOST");
});

test("a waiter whose key is deleted fails with EVICTED", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  const waiting = new Outcome(new Mutex(two.source, "a").acquire());
  await world.advance(100);
  const key = world.keys("lock/a").find((name) => name !== first.key) ?? "";
  await world.runUntil(one.store.deleteRange({ key, rangeEnd: "", prevKv: false }));
  await world.runUntil(first.release());
  await world.advance(100);
  assert.equal(waiting.code, "EVICTED");
});

test("an acquire whose response is lost acquires the lock with exactly one key", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 500 }, { lateMs: 0.7 }] as const) {
    const world = new Participants();
    const { source, store } = world.join();
    await world.runUntil(source.current());
    store.faults.nextWrites(outcome);
    const lock = await world.runUntil(new Mutex(source, "a").acquire());
    await world.advance(2_000);
    assert.ok(lock.held);
    assert.deepEqual(world.keys("lock/a"), [lock.key], `after ${JSON.stringify(outcome)}`);
  }
});

test("an acquire that times out while its outcome is unknown leaves no key", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  await world.runUntil(source.current());
  store.faults.nextWrites({ lateMs: 50 });
  await assert.rejects(world.runUntil(new Mutex(source, "a").acquire({ timeoutMs: 0.5 })), { code: "TIMEOUT" });
  await world.advance(2_000);
  assert.deepEqual(world.keys("lock/a"), []);
});

test("a failed release is retried until the key is deleted", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  const lock = await world.runUntil(new Mutex(source, "a").acquire());
  store.faults.nextWrites("lost", "lost");
  store.faults.refuse(3_000);
  await assert.rejects(world.runUntil(lock.release({ timeoutMs: 500 })), { code: "TIMEOUT" });
  assert.equal(lock.held, false);
  assert.equal((lock.signal.reason as { code: string }).code, "RELEASED");
  assert.equal(world.keys("lock/a").length, 1);
  await world.advance(10_000);
  assert.deepEqual(world.keys("lock/a"), []);
});

test("a release after the store was closed resolves without waiting for the session's TTL", async () => {
  const world = new Participants();
  const { source, store } = world.join(600_000);
  const lock = await world.runUntil(new Mutex(source, "a").acquire());
  await store.close();
  const before = world.timeline.now;
  await world.runUntil(lock.release());
  assert.ok(world.timeline.now - before < 10);
  assert.equal(lock.session.check(), false);
});

test("assertHeld on a released lock throws RELEASED with the caller's stack trace", async () => {
  const world = new Participants();
  const { source } = world.join();
  const lock = await world.runUntil(new Mutex(source, "a").acquire());
  await world.runUntil(lock.release());
  const usesItLate = (): void => lock.assertHeld();
  assert.throws(usesItLate, (error: Error & { code: string }) => {
    assert.match(error.stack ?? "", /usesItLate/);
    return error.code === "RELEASED" && lock.signal.aborted && lock.signal.reason === error;
  });
});

test("closing the holder's session releases the lock immediately", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  const second = new Outcome(new Mutex(two.source, "a").acquire());
  await world.advance(10);
  await world.runUntil(one.source.close());
  await world.advance(10);
  assert.equal((first.signal.reason as { code: string }).code, "SESSION_CLOSED");
  assert.ok(second.value?.held);
});

test("a waiter still acquires the lock after its watches are interrupted and the history is compacted", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  const second = new Outcome(new Mutex(two.source, "a").acquire());
  for (let cut = 0; cut < 5; cut++) {
    await world.advance(100);
    two.store.faults.cutWatches();
    for (const value of ["1", "2"]) await world.runUntil(one.store.put(putRequest("other", value)));
    world.server.compact();
  }
  await world.advance(2_000);
  assert.ok(second.pending);
  await world.runUntil(first.release());
  await world.advance(2_000);
  assert.ok(second.value?.held);
});

test("run() releases the lock when the callback returns or throws, and rejects if the lock was lost while the callback ran", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  const mutex = new Mutex(source, "a");
  assert.equal(await world.runUntil(mutex.run(async (lock) => lock.held)), true);
  assert.deepEqual(world.keys("lock/"), []);
  const boom = mutex.run(async () => {
    throw new Error("boom");
  });
  await assert.rejects(world.runUntil(boom), /boom/);
  assert.deepEqual(world.keys("lock/"), []);
  const slow = mutex.run(async () => {
    store.faults.refuse(10_000);
    await new Promise<void>((resolve) => store.clock.after(20_000, resolve));
  });
  await assert.rejects(world.runUntil(slow), { code: "SESSION_LOST" });
});

test("the owner can acquire a reentrant lock again, and other clients wait until every acquisition is released", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const mutex = new Mutex(one.source, "a", { reentrant: true });
  const [outer, inner] = await world.runUntil(Promise.all([mutex.acquire(), mutex.acquire()]));
  const third = await world.runUntil(mutex.tryAcquire());
  assert.equal(outer.fence, inner.fence);
  const other = new Outcome(new Mutex(two.source, "a", { reentrant: true }).acquire());
  await world.runUntil(inner.release());
  assert.equal(inner.held, false);
  assert.ok(outer.held && third?.held === true);
  await world.runUntil(Promise.all([inner.release(), outer.release()]));
  await world.advance(100);
  assert.ok(other.pending);
  await world.runUntil(third.release());
  await world.advance(10);
  assert.ok(other.value?.held);
});

test("concurrent tryAcquire and acquire calls on a reentrant lock share one key", async () => {
  const world = new Participants();
  const { source } = world.join();
  await world.runUntil(source.current());
  const mutex = new Mutex(source, "a", { reentrant: true });
  const [tried, acquired] = await world.runUntil(
    Promise.all([mutex.tryAcquire(), mutex.acquire({ timeoutMs: 1_000 })]),
  );
  assert.equal(tried?.fence, acquired.fence);
  await world.runUntil(Promise.all([tried?.release(), acquired.release()]));
  assert.deepEqual(world.keys("lock/"), []);
});

test("a reentrant lock that was lost with its session is acquired again with a new fencing token", async () => {
  const world = new Participants();
  const { source, server } = { ...world.join(), server: world.server };
  const mutex = new Mutex(source, "a", { reentrant: true });
  const old = await world.runUntil(mutex.acquire());
  server.expire(old.session.id);
  await world.advance(3_000);
  const fresh = await world.runUntil(mutex.acquire());
  await world.runUntil(old.release());
  assert.ok(fresh.held && fresh.fence > old.fence);
  assert.equal(world.keys("lock/a").length, 1);
});

test("status() returns the holder and the waiters with their labels", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const mutex = new Mutex(one.source, "a", { label: "first" });
  assert.deepEqual(await world.runUntil(mutex.status()), { holder: null, waiting: [] });
  const first = await world.runUntil(mutex.acquire());
  new Outcome(new Mutex(two.source, "a", { label: "zweite, ü" }).acquire());
  await world.advance(100);
  const { holder, waiting } = await world.runUntil(mutex.status());
  assert.deepEqual(holder, { lease: first.session.id, fence: first.fence, label: "first" });
  assert.deepEqual(
    waiting.map(({ label }) => label),
    ["zweite, ü"],
  );
});

test("a client's first acquire fails with UNAVAILABLE during an outage, but a caller that is already waiting survives an outage", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  one.store.faults.refuse(1_000);
  await assert.rejects(world.runUntil(new Mutex(one.source, "a").acquire()), { code: "UNAVAILABLE" });
  await world.advance(1_000);
  const first = await world.runUntil(new Mutex(one.source, "a").acquire());
  const waiting = new Outcome(new Mutex(two.source, "a").acquire());
  await world.advance(100);
  two.store.faults.refuse(120_000);
  await world.advance(121_000);
  assert.ok(waiting.pending);
  await world.runUntil(first.release());
  await world.advance(2_000);
  assert.ok(waiting.value?.held);
});

test("acquire waits for the cluster to elect a leader", async ({ mock }) => {
  const world = new Participants();
  const { source, store } = world.join();
  const grant = store.grantLease.bind(store);
  const noLeader = new QuorateError("NO_LEADER", GrpcStatus.unavailable, "no member knows a leader");
  mock.method(store, "grantLease", async (...args: Parameters<typeof grant>) => {
    if (store.clock.now() < 20_000) throw noLeader;
    return await grant(...args);
  });
  await assert.rejects(world.runUntil(new Mutex(source, "a").acquire({ timeoutMs: 3_000 })), { code: "TIMEOUT" });
  assert.ok((await world.runUntil(new Mutex(source, "a").acquire())).held);
});
