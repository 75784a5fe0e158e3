import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { putRequest, rangeRequest } from "../kv/requests.ts";
import { Session } from "./session.ts";
import { SharedSession } from "./shared-session.ts";

async function openSession(ttlMs = 6_000) {
  const world = new MemoryWorld();
  const client = world.client();
  const session = await world.runUntil(Session.open(client.store, { ttlMs }));
  const leaseExists = (): boolean => world.server.keyspace.leases.get(session.id) !== null;
  return { world, ...client, session, leaseExists };
}

test("a session is renewed while its process runs, and its lease expires after the process is killed", async () => {
  const { world, process, session, leaseExists } = await openSession();
  await world.advance(60_000);
  assert.ok(session.check() && leaseExists());
  process.kill();
  await world.advance(7_000);
  assert.equal(leaseExists(), false);
});

test("when renewals fail, a session ends on the client before its lease expires in the store", async () => {
  const { world, store, session, leaseExists } = await openSession();
  let aliveAtEnd: boolean | null = null;
  session.signal.addEventListener("abort", () => {
    aliveAtEnd = leaseExists();
  });
  store.faults.refuse(20_000);
  await world.advance(10_000);
  assert.equal(aliveAtEnd, true);
  assert.equal(leaseExists(), false);
  assert.equal((session.signal.reason as { code: string }).code, "SESSION_LOST");
  assert.throws(() => session.assertHeld(), { code: "SESSION_LOST" });
});

test("the TTL is counted from when a renewal was sent, not from when its response arrived", async () => {
  const { world, store, session, leaseExists } = await openSession();
  store.faults.latencyMs = () => 900;
  await world.advance(20_000);
  assert.ok(session.check());
  let aliveAtEnd: boolean | null = null;
  session.signal.addEventListener("abort", () => {
    aliveAtEnd = leaseExists();
  });
  store.faults.refuse(30_000);
  await world.advance(10_000);
  assert.equal(aliveAtEnd, true);
});

test("a process paused for longer than the TTL detects the loss on first use, without waiting for a timer", async () => {
  const { world, process, session } = await openSession();
  await world.advance(1_000);
  process.pause();
  await world.advance(10_000);
  // The process is still paused, so none of its timers has fired.
  assert.throws(() => session.assertHeld(), { code: "SESSION_LOST" });
  assert.ok(session.signal.aborted);
});

test("a session survives an outage shorter than its TTL, and reports the failed renewal in lastError", async () => {
  const { world, store, session } = await openSession();
  store.faults.refuse(4_500);
  await world.advance(4_400);
  assert.equal((session.lastError as { code?: string } | null)?.code, "TIMEOUT");
  await world.advance(20_000);
  assert.ok(session.check());
  assert.equal(session.lastError, null);
});

test("a session is lost at the next renewal after the store expires its lease", async () => {
  const { world, session, server } = await openSession().then((all) => ({ ...all, server: all.world.server }));
  server.expire(session.id);
  await world.advance(2_100);
  assert.equal(session.check(), false);
});

test("a session ends on the client before its lease expires in the store, even if the client's clock is almost 2% slow", async () => {
  const { world, store, rate, session, leaseExists } = await openSession();
  rate.rate = 0.981;
  await world.advance(2_500);
  store.faults.refuse(20_000);
  let aliveAtEnd: boolean | null = null;
  session.signal.addEventListener("abort", () => {
    aliveAtEnd = leaseExists();
  });
  await world.advance(10_000);
  assert.equal(aliveAtEnd, true);
});

test("close() revokes the lease, and returns even if the store does not respond", async () => {
  const first = await openSession();
  await first.world.runUntil(first.session.close());
  assert.equal(first.leaseExists(), false);
  assert.equal((first.session.signal.reason as { code: string }).code, "SESSION_CLOSED");

  const second = await openSession();
  second.store.faults.nextWrites("lost");
  await second.world.runUntil(second.session.close());
  await second.world.advance(6_000);
  assert.equal(second.leaseExists(), false);
});

test("open() requests another lease after a grant with an unknown outcome", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  store.faults.nextWrites("applied", "lost");
  const session = await world.runUntil(Session.open(store));
  await world.advance(60_000);
  assert.deepEqual(
    world.server.keyspace.leases.list().map(({ id }) => id),
    [session.id],
  );
});

test("open() fails with a retryable UNAVAILABLE if no grant receives a response", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  store.faults.nextWrites("lost", "applied", "lost");
  await assert.rejects(world.runUntil(Session.open(store)), { code: "UNAVAILABLE", retryable: true });
});

test("the renewal timeout of a session with a very long TTL is capped at the maximum timer delay", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const timeouts: (number | undefined)[] = [];
  const ttlSeconds = 100 * 86_400;
  store.grantLease = async () => ({ id: 1n, ttlSeconds, sentAt: store.clock.now() });
  store.keepLeaseAlive = async (_, options) => {
    timeouts.push(options?.timeoutMs);
    return { ttlSeconds, sentAt: store.clock.now() };
  };
  const session = await world.runUntil(Session.open(store, { ttlMs: 1_000 * ttlSeconds }));
  await world.advance(30 * 86_400_000);
  assert.ok(session.check());
  assert.deepEqual(timeouts, [2 ** 31 - 1]);
});

test("open() rejects a TTL of NaN with a message that names the option and its valid values", async () => {
  const { store } = new MemoryWorld().client();
  await assert.rejects(
    Session.open(store, { ttlMs: Number.NaN }),
    /ttlMs is NaN: give a finite number of milliseconds above 0/,
  );
});

test("callers of a SharedSession get the same session, which is replaced after it is lost", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  await using shared = new SharedSession(store);
  const [one, two] = await world.runUntil(Promise.all([shared.current(), shared.current()]));
  assert.equal(one, two);
  world.server.expire(one.id);
  await world.advance(5_000);
  const three = await world.runUntil(shared.current());
  assert.notEqual(three.id, one.id);
  await world.runUntil(shared.close());
  await assert.rejects(shared.current(), { code: "CLOSED" });
  assert.equal(world.server.keyspace.leases.size, 0);
});

test("closing a shared session while it is opening waits no longer than the revoke timeout, and leaks no lease", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  store.faults.latencyMs = () => 2_200;
  const shared = new SharedSession(store);
  const current = assert.rejects(shared.current(), { code: "CLOSED" });
  await world.advance(10);
  await world.runUntil(shared.close());
  assert.ok(world.timeline.now < 2_100, `closed after ${world.timeline.now} ms`);
  await world.runUntil(current);
  await world.advance(5_000);
  assert.equal(world.server.keyspace.leases.size, 0);
});

test("a write with an unknown outcome takes effect exactly once, whether its first attempt was applied, lost or delayed", async () => {
  const { world, store, session } = await openSession();
  const outcomes = ["applied", "lost", { lateMs: 0.6 }, { lateMs: 3 }, { lateMs: 1_000 }] as const;
  for (const [count, outcome] of outcomes.entries()) {
    store.faults.nextWrites(outcome);
    const marker = { key: "k", value: `${count}` };
    const settled = await world.runUntil(session.writes.transact({ compare: [], success: [], failure: [] }, marker));
    assert.equal(settled.applied, true);
    await world.advance(2_000);
    const [kv] = world.server.keyspace.range(rangeRequest("k")).kvs;
    assert.deepEqual([kv?.value, kv?.version], [`${count}`, count + 1], `after ${JSON.stringify(outcome)}`);
  }
});

test("a write takes effect exactly once even if the session generation key update that fences its first attempt has an unknown outcome", async () => {
  const { world, store, session } = await openSession();
  store.faults.nextWrites("lost", { lateMs: 300 }, "applied", { lateMs: 50 }, { lateMs: 40 });
  for (const value of ["1", "2", "3"]) {
    const request = { compare: [], success: [], failure: [] };
    const settled = await world.runUntil(session.writes.transact(request, { key: "k", value }));
    assert.equal(settled.applied, true);
    await world.advance(100);
  }
  assert.equal(world.server.keyspace.range(rangeRequest("k")).kvs[0]?.version, 3);
});

test("discard() deletes a key even if requests or responses are lost, but does not delete a newer key with the same name", async () => {
  const { world, store, session } = await openSession();
  const first = await world.runUntil(store.put(putRequest("mine", "", session.id)));
  store.faults.nextWrites("lost", "applied");
  await world.runUntil(session.writes.discard("mine", first.header.revision));
  assert.equal(world.server.keyspace.range(rangeRequest("mine")).count, 0);
  await world.runUntil(store.put(putRequest("mine", "")));
  await world.runUntil(session.writes.discard("mine", first.header.revision));
  assert.equal(world.server.keyspace.range(rangeRequest("mine")).count, 1);
});
