/** Tests guarantees of the Redis drivers that the conformance suite does not cover. */
import assert from "node:assert/strict";
import { hostname } from "node:os";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import type { Script } from "../../../src/backends/redis/connection/connection.ts";
import { openConnection } from "../../../src/backends/redis/connection/open.ts";
import { connect, type RedisClient } from "../../../src/backends/redis/index.ts";
import { lockKeys } from "../../../src/backends/redis/keys.ts";
import { ADD } from "../../../src/backends/redis/scripts/counter.ts";
import { ACQUIRE_LOCK, RELEASE_LOCK, RENEW_LOCK } from "../../../src/backends/redis/scripts/lock.ts";
import { ADMIT } from "../../../src/backends/redis/scripts/rate-limiter.ts";
import {
  ACQUIRE_PERMITS,
  PROCLAIM,
  RELEASE_PERMITS,
  RENEW_PERMITS,
} from "../../../src/backends/redis/scripts/semaphore.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { until } from "./probes.ts";
import { REDIS, RedisServer } from "./server.ts";
import { RedisCluster } from "./topologies.ts";

/** Longer than the tests' timeout, so that a missed wake-up fails the test. */
const TTL_MS = 3_600_000;
const SLOW = { timeoutMs: 60_000 };

describe("Redis drivers", { skip: missing(REDIS), timeout: 300_000 }, () => {
  let server: RedisServer;
  let redis: Redis;
  before(async () => {
    server = await RedisServer.start();
    redis = new Redis(server.url);
  });
  after(async () => {
    redis.disconnect();
    await server.stop();
  });

  const client = (): Promise<RedisClient> => connect(server.url, { sessionTtlMs: TTL_MS, connectTimeoutMs: 60_000 });
  const queueOf = (name: string): string => lockKeys("", name).queue;
  const run = (script: Script, keys: string[], ...args: (string | number)[]): Promise<unknown> =>
    redis.eval(script.source, keys.length, ...keys, ...args);
  const countFields = async (key: string, prefix: string): Promise<number> =>
    (await redis.hkeys(key)).filter((field) => field.startsWith(prefix)).length;
  const waiters = (key: string, count: number): Promise<void> =>
    eventually(`${count} waiters`, async () => assert.equal(await countFields(key, "waiter:"), count), {
      withinMs: 15_000,
      everyMs: 5,
    });
  const scriptCalls = async (): Promise<number> =>
    Number(/cmdstat_evalsha:calls=(\d+)/.exec(await redis.info("commandstats"))?.[1]);

  test("a client's later lock requests do not overtake another client's request that is already waiting", async () => {
    await using a = await client();
    await using b = await client();
    const held = await a.lock("order").acquire();
    const order: string[] = [];
    const contend = (q: RedisClient, label: string): Promise<number> =>
      q.lock("order").run(async () => order.push(label));
    const runs = [contend(a, "a1"), contend(a, "a2"), contend(a, "a3")];
    await waiters(queueOf("order"), 1);
    runs.push(contend(b, "b"));
    await waiters(queueOf("order"), 2);
    runs.push(contend(a, "a4"));
    await held.release(SLOW);
    await Promise.all(runs);
    assert.deepEqual(order, ["a1", "a2", "a3", "b", "a4"]);
  });

  test("a holder is labelled with host and process by default", async () => {
    await using q = await client();
    await using _lock = await q.lock("labelled").acquire();
    assert.ok((await redis.get("labelled")).endsWith(`:${hostname()}:${process.pid}`));
  });

  test("with 400 contenders in two clients, some of which abort, the lock stays exclusive, fencing tokens increase and no waiter remains", async () => {
    await using a = await client();
    await using b = await client();
    let last = 0n;
    const contend = async (index: number): Promise<void> => {
      for (let round = 0; round < 3; round++) {
        const options = (index + round) % 3 === 0 ? { signal: AbortSignal.timeout(index % 50) } : {};
        const lock = await (index % 10 === 0 ? a : b)
          .lock("busy")
          .acquire(options)
          .catch((error: { code: string }) => assert.equal(error.code, "ABORTED"));
        if (!lock) continue;
        assert.ok(lock.fence > last);
        last = lock.fence;
        assert.match((await redis.get("busy")) ?? "", /^quorate:/);
        assert.equal(last, lock.fence);
        await lock.release(SLOW);
      }
    };
    await Promise.all(Array.from({ length: 400 }, (_, index) => contend(index)));
    await waiters(queueOf("busy"), 0);
    await a.lock("busy").acquire();
    assert.deepEqual((await redis.hkeys(queueOf("busy"))).sort(), ["expires", "fence", "next:", "prev:"]);
    assert.ok((await redis.pttl(queueOf("busy"))) > 0);
  });

  test("a client's remaining contenders rejoin the wait queue if another program overwrote the lock key", async () => {
    await using q = await client();
    const lock = q.lock("stolen", { label: "worker 1" });
    const held = await lock.acquire();
    const [second, third] = [lock.acquire(), lock.acquire()];
    await waiters(queueOf("stolen"), 1);
    await held.release(SLOW);
    const victim = await second;
    assert.match((await redis.getset("stolen", "native")) ?? "", new RegExp(`:${victim.fence}:worker 1$`));
    await sleep(20); // Outlast the 5 ms in which a batch of contenders reuses its grant without checking Redis.
    await victim.release(SLOW);
    await waiters(queueOf("stolen"), 1);
    assert.equal(await redis.getdel("stolen"), "native");
    assert.ok((await third).fence > victim.fence);
  });

  test("a waiter does not poll while a Quorate client holds the lock", async () => {
    await using q = await client();
    const held = await q.lock("quiet").acquire();
    const waiter = q.lock("quiet").acquire();
    await waiters(queueOf("quiet"), 1);
    const silent = async (): Promise<void> => {
      const calls = await scriptCalls();
      await sleep(400);
      assert.equal((await scriptCalls()) - calls, 0);
    };
    await eventually("the waiter has stopped sending requests", silent, { withinMs: 15_000 });
    await held.release(SLOW);
    assert.ok((await waiter).held);
  });

  test("the requests of a client's waiters do not grow with their number, and they keep their order", async () => {
    await using holder = await client();
    await using q = await connect(server.url, { sessionTtlMs: 12_000, connectTimeoutMs: 60_000 });
    const resources = [(of) => of.lock("many"), (of) => of.semaphore("many", { permits: 1 })];
    const held = await Promise.all(resources.map((resource) => resource(holder).acquire()));
    const fences: bigint[][] = [[], []];
    const runs: Promise<unknown>[] = [];
    for (let count = 1; count <= 50; count++) {
      for (const [index, resource] of resources.entries()) {
        runs.push(resource(q).run(async ({ fence }) => fences[index].push(fence)));
      }
      await waiters(queueOf("many"), count);
    }
    await waiters("quorate:semaphore:many", 50);
    const queued = [(await resources[0](holder).status()).waiting, (await resources[1](holder).status()).slice(1)];
    await until("the client has subscribed", async () => assert.equal((await redis.pubsub("CHANNELS")).length, 1));
    await q.counter("many").get(SLOW);
    const calls = await scriptCalls();
    const deadlines = async (): Promise<number[]> =>
      (await Promise.all([queueOf("many"), "quorate:semaphore:many"].map((key) => redis.hgetall(key))))
        .flatMap((hash) => Object.entries(hash).filter(([field]) => field.startsWith("waiter:")))
        .map(([, waiter]) => Number(waiter.split(" ")[1]));
    const latest = Math.max(...(await deadlines()));
    await until("every waiter is renewed", async () => assert.ok(Math.min(...(await deadlines())) > latest));
    const sent = (await scriptCalls()) - calls;
    assert.ok(sent < 40, `100 waiters sent ${sent} requests`);
    await Promise.all([...held.map((hold) => hold.release(SLOW)), ...runs]);
    assert.deepEqual(
      fences,
      queued.map((list) => list.map(({ fence }) => fence)),
    );
  });

  test("the renewals of a client's holders share requests, and a lost lock does not affect the others", async () => {
    await using q = await connect(server.url, { sessionTtlMs: 12_000, connectTimeoutMs: 60_000 });
    const [lost, ...holds] = await Promise.all(
      Array.from({ length: 400 }, (_, n) =>
        (n % 2 === 0 ? q.lock(`held/${n}`) : q.semaphore("held", { permits: 200 })).acquire(),
      ),
    );
    await redis.del("held/0");
    const deadlines = async (): Promise<number[]> => [
      ...(await Promise.all(Array.from({ length: 199 }, (_, n) => redis.pexpiretime(`held/${2 * n + 2}`)))),
      ...Object.entries(await redis.hgetall("quorate:semaphore:held"))
        .filter(([field]) => field.startsWith("holder:"))
        .map(([, holder]) => Number(holder.split(" ")[1])),
    ];
    const latest = Math.max(...(await deadlines()));
    const calls = await scriptCalls();
    const renewed = async (): Promise<void> => assert.ok(Math.min(...(await deadlines())) > latest && !lost.held);
    await eventually("every holder is renewed", renewed, { withinMs: 15_000, everyMs: 250 });
    const sent = (await scriptCalls()) - calls;
    assert.ok(sent < 100, `400 holders sent ${sent} requests`);
    for (const hold of holds) hold.assertHeld();
  });

  test("waiters that Redis has lost join the queue again", async () => {
    await using q = await connect(server.url, { sessionTtlMs: 3_000, connectTimeoutMs: 60_000 });
    await using holder = await client();
    const held = await holder.lock("forgotten").acquire();
    const runs = ["a", "b", "c"].map((label) => q.lock("forgotten", { label }).run(async () => label));
    await waiters(queueOf("forgotten"), 3);
    await redis.del(queueOf("forgotten"));
    await waiters(queueOf("forgotten"), 3);
    await held.release(SLOW);
    assert.deepEqual(await Promise.all(runs), ["a", "b", "c"]);
  });

  test("a native holder is reported with its value, also at maxmemory", async (t) => {
    await using q = await client();
    await redis.set("native", "worker-7");
    await assert.rejects(q.lock("native").acquire({ timeoutMs: 0 }), { code: "TIMEOUT", message: /worker-7/ });
    t.after(() => redis.config("SET", "maxmemory", 0));
    await redis.config("SET", "maxmemory", 1);
    assert.partialDeepStrictEqual((await q.lock("native").status(SLOW)).holder, { label: "worker-7", fence: 0n });
  });

  test("contenders that arrive together keep their own TTLs", async () => {
    await using q = await client();
    const held = await q.lock("ttls").acquire();
    const remaining = [60_000, 600_000].map((ttlMs) => q.lock("ttls", { ttlMs }).run(() => redis.pttl("ttls")));
    await waiters(queueOf("ttls"), 2);
    await held.release(SLOW);
    const [short, long] = await Promise.all(remaining);
    assert.ok(short <= 60_000 && long > 60_000 && long <= 600_000, `${short} and ${long} ms`);
  });

  test("a rate limiter counts in a window of an earlier release, which has no settings", async () => {
    await using q = await client();
    await redis.multi().hset("quorate:rate:old", "value", "1").pexpire("quorate:rate:old", TTL_MS).exec();
    const limiter = q.rateLimiter("old", { limit: 2, windowMs: 1_000 });
    assert.deepEqual([await limiter.tryAcquire(SLOW), await limiter.tryAcquire(SLOW)], [true, false]);
  });

  test("a crashed waiter stops blocking the wait queue once its own TTL expires, even if the waiter behind it leaves", async () => {
    await using q = await client();
    const cases = [
      { resource: q.lock("crash"), script: ACQUIRE_LOCK, keys: [queueOf("crash"), "crash"] },
      { resource: q.semaphore("crash", { permits: 1 }), script: ACQUIRE_PERMITS, keys: ["quorate:semaphore:crash"] },
    ];
    for (const { resource, script, keys } of cases) {
      const held = await resource.acquire();
      await run(script, keys, "dead.1", 600, "wait", "", 1, 1);
      const leaving = assert.rejects(resource.acquire({ timeoutMs: 200 }), { code: "TIMEOUT" });
      await sleep(50);
      const waiter = resource.acquire();
      await leaving;
      await held.release(SLOW);
      assert.ok((await waiter).fence > held.fence);
    }
  });

  test("fencing tokens increase after data loss, and while the clock is behind the last token", async () => {
    await using q = await client();
    const next = (): Promise<bigint> => q.lock("tokens").run(async (lock) => lock.fence);
    const first = await next();
    await redis.flushall();
    assert.ok((await next()) > first);
    const tomorrow = first + 86_400_000_000n;
    await redis.hset(queueOf("tokens"), "fence", String(tomorrow));
    assert.equal(await next(), tomorrow + 1n);
    assert.ok((await redis.pexpiretime(queueOf("tokens"))) > tomorrow / 1_000n);
  });

  test("a semaphore's limit can change only while it is idle", async () => {
    await using q = await client();
    const held = await q.semaphore("resize", { permits: 2 }).acquire();
    await assert.rejects(q.semaphore("resize", { permits: 3 }).acquire(), {
      code: "MISMATCH",
      message: /2 permits, not 3/,
    });
    await held.release(SLOW);
    assert.ok((await q.semaphore("resize", { permits: 3 }).acquire({ permits: 3 })).held);
  });

  test("counters are exact for positive and negative values up to 10^40", async () => {
    await using q = await client();
    const sizes = [0n, 1n, 10n ** 15n - 1n, 2n ** 53n + 1n, 2n ** 63n - 1n, 2n ** 63n, 10n ** 40n - 1n, 10n ** 40n];
    const values = sizes.flatMap((size) => [size, -size]);
    const check = async (x: bigint, index: number): Promise<void> => {
      const counter = q.counter(`exact/${index}`);
      await counter.set(x, SLOW);
      for (const y of values) {
        assert.equal(await counter.add(y, SLOW), x + y);
        assert.equal(await counter.set(x, SLOW), x + y);
      }
    };
    await Promise.all(values.map(check));
  });

  test("a counter keeps one deduplication record for sequential adds, and prunes old records", async () => {
    await using q = await client();
    await redis.hset("quorate:counter:pruned", "writer:old.1", "1000 1 1", "writer:old.2", "1000 1 2");
    for (let n = 0; n < 5; n++) await q.counter("pruned").add(1, SLOW);
    assert.equal(await countFields("quorate:counter:pruned", "writer:"), 1);
  });

  test("a duplicated or delayed request to a counter, rate limiter or election has no further effect", async () => {
    for (const sequence of [1, 1, 2, 1, 2]) {
      await run(ADD, ["sum"], "c.1", sequence, 5);
      assert.equal(await run(ADMIT, ["window"], "c.1", sequence, 2, TTL_MS, TTL_MS, TTL_MS, 1), "0");
    }
    assert.deepEqual([await redis.hget("sum", "value"), await redis.hget("window", "value")], ["10", "2"]);
    const campaign = (): Promise<unknown> => run(ACQUIRE_PERMITS, ["vote"], "c.1", TTL_MS, "wait", "", 1, 1, "v0");
    const fence = await campaign();
    for (const version of [1, 2, 1]) await run(PROCLAIM, ["vote"], "c.1", `v${version}`, version);
    assert.equal(await campaign(), fence);
    assert.equal(await redis.hget("vote", "value:c.1"), "v2");
  });

  test("data written by another program causes MISMATCH, and a list at the lock's key is left unchanged", async () => {
    await using q = await client();
    await redis.rpush("list", "item");
    await redis.hset("quorate:counter:text", "value", "many");
    await assert.rejects(q.lock("list").acquire(), { code: "MISMATCH" });
    await assert.rejects(q.counter("text").set(1, SLOW), { code: "MISMATCH", message: /"many"/ });
    await assert.rejects(q.counter("text").get(SLOW), { code: "MISMATCH", message: /"many"/ });
    assert.deepEqual(await redis.lrange("list", 0, -1), ["item"]);
  });

  test("at maxmemory, holders can renew a lock and pass it to a waiter", async (t) => {
    t.after(() => redis.config("SET", "maxmemory", 0));
    const cases = [
      { acquire: ACQUIRE_LOCK, renew: RENEW_LOCK, release: RELEASE_LOCK, keys: [queueOf("full"), "full"] },
      { acquire: ACQUIRE_PERMITS, renew: RENEW_PERMITS, release: RELEASE_PERMITS, keys: ["quorate:semaphore:full"] },
    ];
    const ids = ["c.1", "c.2"];
    for (const { acquire, keys } of cases) for (const id of ids) await run(acquire, keys, id, TTL_MS, "wait", "", 1, 1);
    await redis.config("SET", "maxmemory", 1);
    for (const { renew, release, keys } of cases) {
      for (const id of ids)
        assert.deepEqual([await run(renew, keys, id, TTL_MS), await run(release, keys, id)], [1, 1]);
    }
  });

  test("in a Cluster, lock names with braces work, and holders and waiters survive a slot migration", async (t) => {
    await using cluster = await RedisCluster.start(2);
    await using q = await connect(cluster.url, { sessionTtlMs: TTL_MS, connectTimeoutMs: 60_000 });
    const connection = await openConnection(cluster.url, { connectTimeoutMs: 60_000 });
    t.after(() => connection.close());
    for (const name of ["a}b", "{}x", "{}{x}", "x{y}z", "{{é}}", "{", "quorate:}"]) {
      assert.ok((await q.lock(name).acquire()).held);
    }

    const held = await q.lock("{m}").acquire();
    const waiter = q.lock("{m}").acquire();
    const { owner } = await cluster.locate("m");
    const [, id = ""] = (await owner.cli("GET", "{m}")).split(":");
    const migration = await cluster.migrate("m");
    await migration.moveKeys(1);
    const renew = (): Promise<unknown> => connection.run(RENEW_LOCK, ["{m}"], [id, String(TTL_MS)]);
    assert.equal(await eventually("the lock is renewed during the slot migration", renew, { withinMs: 15_000 }), 1);
    assert.equal(await q.counter("{m}").add(1, SLOW), 1n);
    assert.ok(await q.semaphore("{m}", { permits: 2 }).run(async (permit) => permit.held));
    await Promise.all([held.release(SLOW), migration.finish()]);
    assert.ok((await waiter).fence > held.fence);
  });
});
