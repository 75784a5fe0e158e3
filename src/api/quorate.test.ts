import assert from "node:assert/strict";
import { test } from "node:test";
import { Outcome, Participants } from "../client/coordination/testing/participants.ts";
import { json } from "../client/kv/codec.ts";
import { get, put } from "../client/kv/conditions.ts";
import { Kv } from "../client/kv/kv.ts";
import { Quorate } from "./quorate.ts";

function setUp() {
  const world = new Participants();
  const client = () => {
    const { store, process } = world.client();
    return { store, process, q: new Quorate(store, { sessionTtlMs: 6_000 }) };
  };
  return { world, client };
}

test("a guarded write succeeds for the lock holder, and a delayed one is rejected after another client has acquired the lock", async () => {
  const { world, client } = setUp();
  const [one, two] = [client(), client()];
  const first = await world.runUntil(one.q.lock("a").acquire());
  await world.runUntil(one.q.guard(first).put("paid", "1"));
  // The client-side check passes, and then the process is paused while the write is in flight.
  one.store.faults.latencyMs = () => 20_000;
  const stale = new Outcome(one.q.guard(first).put("paid", "stale"));
  one.process.pause();
  const second = await world.runUntil(two.q.lock("a").acquire());
  await world.runUntil(two.q.guard(second).put("paid", "2"));
  await world.advance(60_000);
  one.process.resume();
  await world.advance(60_000);
  assert.notEqual(stale.code, undefined);
  assert.equal((await world.runUntil(two.q.kv.get("paid")))?.value, "2");
  await assert.rejects(one.q.guard(first).put("paid", "later"), { code: "SESSION_LOST" });
});

test("a guarded write fails with FENCED if the key of one of its locks was deleted", async () => {
  const { world, client } = setUp();
  const { q } = client();
  const lock = await world.runUntil(q.lock("a").acquire());
  const multi = await world.runUntil(q.multiLock(["b", "c"]).acquire());
  await world.runUntil(q.guard(lock, multi).put("k", "1"));
  await world.runUntil(q.kv.delete({ prefix: "lock/c//" }));
  assert.ok(lock.held && multi.held);
  await assert.rejects(world.runUntil(q.guard(lock, multi).put("k", "2")), {
    code: "FENCED",
    message: /lock "a" and .*lock "c"/,
  });
  assert.equal(await world.runUntil(q.guard(lock).delete({ prefix: "k" })), 1);
  assert.throws(() => q.guard(), { code: "INVALID_ARGUMENT" });
});

test("a guarded transaction whose own condition fails runs its else branch instead of failing with FENCED", async () => {
  const { world, client } = setUp();
  const { q } = client();
  const lock = await world.runUntil(q.lock("a").acquire());
  const transaction = q.kv.of(json<number>()).if({ key: "n", exists: false }).then(put("n", 1)).else(get("n"));
  assert.equal((await world.runUntil(q.guard(lock).commit(transaction))).succeeded, true);
  const again = await world.runUntil(q.guard(lock).commit(transaction));
  assert.equal(again.succeeded, false);
  const [result] = again.results;
  assert.ok(result?.did === "get" && result.entry?.value === 1);
  await world.runUntil(lock.release());
  await assert.rejects(q.guard(lock).commit(transaction), { code: "RELEASED" });
});

test("a client's lock, semaphore, group and counter share two sessions, and close() releases what they hold and revokes both leases", async () => {
  const { world, client } = setUp();
  const { q, store } = client();
  const lock = await world.runUntil(q.lock("a").acquire());
  await world.runUntil(q.semaphore("s", { permits: 1 }).acquire());
  await world.runUntil(q.group("g").join("me"));
  await world.runUntil(q.counter("c").add());
  assert.equal(world.server.keyspace.leases.size, 2);
  const states: string[] = [];
  const status = (async () => {
    for await (const state of q.status()) states.push(state.is);
  })();
  await world.advance(10);
  await world.runUntil(q.close());
  await world.runUntil(status);
  assert.deepEqual(states, ["connected", "closed"]);
  assert.equal(world.server.keyspace.leases.size, 0);
  assert.ok(lock.signal.aborted);
  await assert.rejects(q.lock("a").acquire(), { code: "CLOSED" });
  assert.equal(store.state.is, "closed");
  assert.deepEqual(world.keys(), ["counter/c//value"]);
});

test("the client's factory methods return working recipes", async () => {
  const { world, client } = setUp();
  const { q } = client();
  const session = await world.runUntil(q.session({ ttlMs: 60_000 }));
  await world.runUntil(q.lock("l", { session, reentrant: true }).run(async () => undefined));
  await world.runUntil(q.readWriteLock("w").read.run(async () => undefined));
  await world.runUntil(q.election("e").run(async () => undefined));
  await world.runUntil((await world.runUntil(q.rankedElection("r").campaign({ number: 1 }))).resign());
  await world.runUntil(q.counter("c").add(2));
  await world.runUntil(q.shardedCounter("s").add(2));
  await world.runUntil(q.atomicValue("v").set("x"));
  await world.runUntil(q.latch("t").set(1));
  await world.runUntil(q.barrier("b").close());
  await world.runUntil((await world.runUntil(q.doubleBarrier("d", { parties: 1 }).enter())).leave());
  await world.runUntil(q.blockIds("i").next());
  await world.runUntil(q.snowflakeIds("f").next());
  await world.runUntil(q.rateLimiter("x", { limit: 1, windowMs: 1_000 }).tryAcquire());
  assert.equal(await world.runUntil(q.counter("c").get()), 2n);
  assert.equal((await world.runUntil(Kv.on(q.store).get("barrier/b//closed")))?.value, "");
  await world.runUntil(session.close());
});

test("a timeout error names the resource that the call was waiting for", async () => {
  const { world, client } = setUp();
  const [one, { q }] = [client().q, client()];
  const held = [one.lock("a").acquire(), one.rankedElection("a").campaign({ number: 1 })];
  const closed = [one.barrier("a").close(), one.latch("a").set(1)];
  await world.runUntil(Promise.all([...held, ...closed]));
  const options = { timeoutMs: 100 };
  const waits: Record<string, Promise<unknown>> = {
    'lock "a"': q.lock("a", { reentrant: true }).acquire(options),
    'lock "a" and lock "b"': q.multiLock(["b", "a"]).acquire(options),
    'election "a"': q.rankedElection("a").campaign({ number: 0 }, options),
    'barrier "a"': q.barrier("a").wait(options),
    'latch "a"': q.latch("a").wait(options),
    'double barrier "a"': q.doubleBarrier("a", { parties: 2 }).enter(options),
  };
  for (const [description, wait] of Object.entries(waits)) {
    await assert.rejects(world.runUntil(wait), {
      code: "TIMEOUT",
      message: new RegExp(`^${description}: timed out after 100 ms`),
    });
  }
});

test("return() ends a watch or observe generator that is waiting for a change", async () => {
  const { world, client } = setUp();
  const { q } = client();
  const generators: Readonly<Record<string, AsyncGenerator<unknown, void, undefined>>> = {
    changes: q.kv.watch("a"),
    leaders: q.election("a").observe(),
    members: q.group("a").watch(),
  };
  for (const [description, generator] of Object.entries(generators)) {
    if (description !== "changes") await world.runUntil(generator.next());
    const waiting = generator.next();
    await world.advance(10);
    await world.runUntil(generator.return());
    assert.equal((await waiting).done, true, description);
  }
});

test("an expired timeout is reported as TIMEOUT, not as ABORTED", async () => {
  const { world, client } = setUp();
  const { q, store } = client();
  const limiter = q.rateLimiter("r", { limit: 5, windowMs: 60_000 });
  await world.runUntil(limiter.tryAcquire());
  await world.advance(1_000);
  // The idle rate limiter reads the window, and then the cluster becomes unreachable.
  let messages = 0;
  store.faults.latencyMs = () => {
    messages += 1;
    if (messages === 2) store.faults.refuse(60_000);
    return 0.5;
  };
  await assert.rejects(world.runUntil(limiter.tryAcquire({ timeoutMs: 1.2 })), { code: "TIMEOUT" });
  await assert.rejects(world.runUntil(q.counter("c").add(1, { timeoutMs: 100 })), { code: "TIMEOUT" });
  const writing = q.kv.transaction(async (tx) => tx.put("a", "1"), { timeoutMs: 0.2 });
  await assert.rejects(world.runUntil(writing), { code: "TIMEOUT" });
});
