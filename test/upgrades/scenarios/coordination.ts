import assert from "node:assert/strict";
import { directory } from "../../../src/backends/files/index.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import type { Quorate } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { temporaryDirectory } from "../releases.ts";
import { collect, HOUR_MS, type Scenario, until, WAIT } from "./scenario.ts";

const ALL_BYTES = Uint8Array.from({ length: 256 }, (_, byte) => byte);

async function leasesUnder(q: Quorate, prefix: string): Promise<bigint[]> {
  const entries = await collect(q.kv.range({ prefix }));
  return [...new Set(entries.flatMap(({ lease }) => (lease ? [lease] : [])))];
}

const waitersOf = (q, name) => collect(q.kv.range({ prefix: `rate/${name}//waiter/` }));

export const coordination: Readonly<Record<string, Scenario>> = {
  values: {
    async write({ api, q, name }) {
      const kv = q.kv.namespace(name);
      await kv.put("schlüssel", "old");
      await kv.put("schlüssel", "值 🔑");
      await kv.put("empty", "");
      await kv.put("deleted", "x");
      await kv.delete("deleted");
      await kv.of(api.bytes).put(ALL_BYTES, ALL_BYTES);
      await q.atomicValue(name, api.json()).set({ list: [1, null] });
    },
    async resume({ api, q, name }) {
      const kv = q.kv.namespace(name);
      assert.equal((await kv.get("schlüssel"))?.value, "值 🔑");
      assert.equal((await kv.get("empty"))?.value, "");
      assert.equal(await kv.get("deleted"), null);
      assert.deepEqual([...((await kv.of(api.bytes).get(ALL_BYTES))?.value ?? [])], [...ALL_BYTES]);
      const atomic = q.atomicValue(name, api.json());
      const { value, revision } = await atomic.get();
      assert.deepEqual(value, { list: [1, null] });
      assert.notEqual(await atomic.compareAndSet(revision, 2), null);
    },
  },
  counters: {
    async write({ q, name }) {
      await q.counter(name).add(2n ** 60n);
      await q.counter(`${name}-fast`).add(-7);
      for (let i = 0; i < 6; i++) await q.shardedCounter(name, { shards: 4 }).add(2);
    },
    async resume({ q, name }) {
      assert.equal(await q.counter(name).add(), 2n ** 60n + 1n);
      assert.equal(await q.counter(`${name}-fast`).add(), -6n);
      const sharded = q.shardedCounter(name, { shards: 4 });
      await sharded.add(1);
      assert.equal(await sharded.get(), 13n);
    },
  },
  ids: {
    async write({ q, name }) {
      await q.blockIds(name, { blockSize: 100 }).next();
      return String(await q.snowflakeIds(name).next());
    },
    async resume({ q, name, saved }) {
      assert.equal(await q.blockIds(name, { blockSize: 100 }).next(), 101n);
      assert.ok((await q.snowflakeIds(name).next(WAIT)) > BigInt(saved));
    },
  },
  barriers: {
    async write({ q, name }) {
      await q.barrier(name).close();
      await q.latch(name).set(3);
      await q.latch(name).countDown();
    },
    async resume({ q, name }) {
      assert.equal(await q.barrier(name).isClosed(), true);
      await q.barrier(name).open();
      await q.barrier(name).wait(WAIT);
      assert.equal(Number(await q.latch(name).countDown()), 1);
    },
  },
  "rate-limiter": {
    async write({ q, name }) {
      await q.rateLimiter(name, { limit: 1, windowMs: HOUR_MS }).acquire();
    },
    async resume({ q, name, hasLeases }) {
      assert.equal(await q.rateLimiter(name, { limit: 1, windowMs: HOUR_MS }).tryAcquire(), !hasLeases);
    },
  },
  "rate-limiter-windows": {
    async write({ q, name }) {
      for (const hours of [1, 2]) await q.rateLimiter(name, { limit: 3, windowMs: hours * HOUR_MS }).acquire();
    },
    async resume({ q, name }) {
      const limiter = q.rateLimiter(name, { limit: 3, windowMs: 2 * HOUR_MS });
      assert.deepEqual([await limiter.tryAcquire(), await limiter.tryAcquire()], [true, false]);
    },
  },
  "rate-limiter-pause": {
    async write({ q, name }) {
      const limiter = q.rateLimiter(name, { limit: 10, windowMs: HOUR_MS });
      await limiter.acquire({ cost: 7 });
      await limiter.pause(HOUR_MS);
    },
    async resume({ q, name, hasLeases }) {
      const limiter = q.rateLimiter(name, { limit: 10, windowMs: HOUR_MS });
      assert.equal((await limiter.status()).paused, hasLeases);
      await limiter.resume();
      assert.equal((await limiter.status()).remaining, hasLeases ? 3 : 10);
    },
  },
  /** A waiter with a large cost is ahead of later calls until its session has expired. */
  "rate-limiter-waiter": {
    async write({ q, name }) {
      const limiter = q.rateLimiter(name, { limit: 10, windowMs: HOUR_MS });
      await limiter.acquire({ cost: 7 });
      // The call ends with the client's connection.
      limiter.acquire({ cost: 5 }).catch(() => undefined);
      await until("the call waits", async () => assert.equal((await waitersOf(q, name)).length, 1));
    },
    async resume({ q, name, hasLeases }) {
      const limiter = q.rateLimiter(name, { limit: 10, windowMs: HOUR_MS });
      const ahead = await waitersOf(q, name);
      await limiter.acquire({ cost: 2, ...WAIT });
      for (const { key } of ahead) assert.equal(await q.kv.count({ prefix: key }), 0, "the call has passed a waiter");
      assert.equal((await limiter.status()).remaining, hasLeases ? 1 : 8);
    },
  },
  "per-writer-counter": {
    async write({ api, q, name }) {
      await q.counter(name).add(1);
      for (const amount of [10, 100])
        await new api.Quorate(q.store).counter(name, { layout: "per-writer" }).add(amount);
    },
    async resume({ q, name }) {
      const counter = q.counter(name, { layout: "per-writer" });
      assert.equal(await counter.get(), 111n);
      await counter.add(1_000);
      assert.equal(await q.counter(name, { layout: "single" }).add(0), 1_111n);
    },
  },
  "converted-counter": {
    /** Conflicts between clients convert the counter, without an option. */
    async write({ api, q, name }) {
      const counters = Array.from({ length: 6 }, () => new api.Quorate(q.store).counter(name));
      const isConverted = async () =>
        (await q.store.range(rangeRequest(`counter/${name}//value`))).kvs[0].value.startsWith("per-writer");
      let total = 0;
      do {
        await Promise.all(counters.map((counter) => counter.add(1)));
        total += counters.length;
        assert.ok(total < 1_000, "the counter has not converted itself");
      } while (!(await isConverted()));
      return String(total);
    },
    async resume({ q, name, saved }) {
      assert.equal(await q.counter(name).get(), BigInt(saved));
      assert.equal(await q.counter(name).add(5), BigInt(saved) + 5n);
    },
  },
  holders: {
    async write({ q, name }) {
      const session = await q.session({ ttlMs: HOUR_MS });
      await q.multiLock([`${name}-a`, `${name}-b`], { session }).acquire();
      await q.readWriteLock(name, { session }).read.acquire();
      await q.semaphore(name, { permits: 1, session }).acquire();
      await q.election(name, { session }).campaign("old");
      await q.rankedElection(`${name}-ranked`, { session }).campaign({ number: 7, value: "old" });
      await q.group(name, { session }).join("member", "old");
      await q.doubleBarrier(name, { parties: 1, session }).enter();
      const { fence } = await q.lock(name, { session }).acquire();
      return `${session.id} ${fence}`;
    },
    async resume({ q, name, saved, hasSessions, isBackup }) {
      const [savedLease = 0n, fence = 0n] = saved.split(" ").map(BigInt);
      const [lease = 0n] = isBackup ? await leasesUnder(q, `lock/${name}//`) : [savedLease];
      const locks = [q.lock(name), q.lock(`${name}-b`), q.readWriteLock(name).write, q.semaphore(name, { permits: 1 })];
      if (hasSessions) {
        for (const lock of locks) assert.equal(await lock.tryAcquire(), null);
        assert.equal((await q.election(name).leader())?.value, "old");
        assert.equal((await q.rankedElection(`${name}-ranked`).leader())?.value, "old");
        await assert.rejects(q.group(name).join("member"), { code: "TAKEN" });
        const { ttlSeconds } = await q.store.keepLeaseAlive(lease);
        // A backup stores the lease's remaining TTL instead of its original TTL.
        assert.ok(isBackup ? ttlSeconds > 3_000 : ttlSeconds === HOUR_MS / 1_000, `the TTL is ${ttlSeconds}`);
        await q.store.revokeLease(lease);
      }
      for (const lock of locks) assert.ok((await lock.acquire(WAIT)).fence > fence, "fencing tokens keep growing");
      await q.election(name).campaign("new", WAIT);
      await q.group(name).join("member");
      await (await q.doubleBarrier(name, { parties: 1 }).enter(WAIT)).leave(WAIT);
    },
  },
  "semaphore-waiters": {
    async write({ q, name }) {
      const [holder, waiter] = [await q.session({ ttlMs: HOUR_MS }), await q.session({ ttlMs: HOUR_MS })];
      await q.semaphore(name, { permits: 3, session: holder, label: "holder" }).acquire({ permits: 2 });
      const semaphore = q.semaphore(name, { permits: 3, session: waiter, label: "waiter" });
      semaphore.acquire({ permits: 2 }).catch(() => undefined);
      const isQueued = async (): Promise<void> => assert.equal((await leasesUnder(q, `semaphore/${name}//`)).length, 2);
      await eventually("the waiter is queued", isQueued, { withinMs: WAIT.timeoutMs });
    },
    async resume({ q, name, hasSessions }) {
      const semaphore = q.semaphore(name, { permits: 3 });
      if (!hasSessions) return assert.deepEqual(await semaphore.status(), []);
      assert.partialDeepStrictEqual(await semaphore.status(), [
        { label: "holder", permits: 2 },
        { label: "waiter", permits: 2 },
      ]);
      // Read the leases before the failed attempts below. Each attempt leaves a key until it is removed in the
      // background, and that key's lease must not be revoked, because all scenarios share its session.
      const leases = await leasesUnder(q, `semaphore/${name}//`);
      await assert.rejects(q.semaphore(name, { permits: 4 }).tryAcquire(), { code: "MISMATCH" });
      assert.equal(await semaphore.tryAcquire(), null);
      for (const lease of leases) await q.store.revokeLease(lease);
      await semaphore.acquire({ permits: 3, ...WAIT });
    },
  },
  // File contents are stored outside the cluster, so this scenario checks only the metadata.
  files: {
    async write({ q, name }) {
      const files = q.files(name, { storage: directory(temporaryDirectory()) });
      return JSON.stringify(await files.put("reports/año.txt", "contents"));
    },
    async resume({ q, name, saved }) {
      const files = q.files(name, { storage: directory(temporaryDirectory()) });
      const { size, checksum } = JSON.parse(saved) as { size: number; checksum: string };
      await files.rename("reports/año.txt", "renamed.txt");
      assert.partialDeepStrictEqual(await collect(files.list()), [{ path: "renamed.txt", size, checksum }]);
    },
  },
  "drained-service": {
    async write({ api, q, name }) {
      const { services } = new api.Quorate(q.store, { sessionTtlMs: HOUR_MS });
      await services.register({ service: name, id: "a", address: "127.0.0.1", port: 80 });
      await q.services.drain(name, "a");
    },
    async resume({ q, name, hasSessions, isBackup }) {
      if (isBackup || !hasSessions) {
        // A drain applies to one registration, so a new one gets calls.
        await q.services.register({ service: name, id: "a", address: "127.0.0.1", port: 80 });
      } else {
        assert.partialDeepStrictEqual(await q.services.instances(name, { states: "all" }), [{ state: "draining" }]);
        await q.services.resume(name, "a");
      }
      assert.equal((await q.services.instances(name)).length, 1);
    },
  },
  services: {
    async write({ api, q, name }) {
      const { services } = new api.Quorate(q.store, { sessionTtlMs: HOUR_MS });
      await services.register({ service: name, id: "a", address: "127.0.0.1", port: 80, tags: ["v1"] });
      await q.services.maintenance(name, "a", "new disks");
    },
    async resume({ q, name, hasSessions, isBackup }) {
      if (isBackup || !hasSessions)
        await q.services.register({ service: name, id: "a", address: "127.0.0.1", port: 80, tags: ["v1"] });
      const [found] = await q.services.instances(name, { states: "all" });
      assert.deepEqual(
        [found?.port, found?.tags, found?.state, found?.reason],
        [80, ["v1"], "maintenance", "new disks"],
      );
      await q.services.resume(name, "a");
      assert.equal((await q.services.instances(name)).length, 1);
    },
  },
};
