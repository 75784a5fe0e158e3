/**
 * Tests Redis restarts while a lock is contended. Waiters that join a busy wait queue are not written to the AOF
 * immediately, but after a restart the queue must still be consistent and hold the last granted fencing token.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Redis } from "ioredis";
import { lockKeys } from "../../../src/backends/redis/keys.ts";
import { ACQUIRE_LOCK, RELEASE_LOCK } from "../../../src/backends/redis/scripts/lock.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { DURABLE, REDIS, RedisServer } from "./server.ts";

const TTL_MS = 3_600_000;

describe("a busy Redis lock", { skip: missing(REDIS), timeout: 300_000 }, () => {
  let server: RedisServer;
  let redis: Redis;
  before(async () => {
    server = await RedisServer.start({ config: DURABLE });
    redis = new Redis(server.url);
  });
  after(async () => {
    redis.disconnect();
    await server.stop();
  });

  const { queue, lock } = lockKeys("", "busy");
  const idOf = (n: number): string => `0123456789abcdef.${n}`;
  const acquire = (n: number): Promise<unknown> =>
    redis.eval(ACQUIRE_LOCK.source, 2, queue, lock, idOf(n), TTL_MS, "wait", "é 1", 1);
  const release = (n: number): Promise<unknown> => redis.eval(RELEASE_LOCK.source, 2, queue, lock, idOf(n));

  async function restart(): Promise<void> {
    redis.disconnect();
    await server.restart();
    redis = new Redis(server.url);
  }

  /**
   * Fills the queue: contender 0 holds the lock, 1 waits, and 2 to 4 wait without being persisted. Starts over if the
   * server stalled, because the lock script skips the AOF only for a waiter that joins within 50 ms after the last
   * fencing token was issued.
   */
  function fill(): Promise<void> {
    const attempt = async (): Promise<void> => {
      await redis.flushall();
      await Promise.all([0, 1, 2, 3, 4].map(acquire));
      assert.equal((await redis.hget(queue, "unsaved"))?.match(/waiter:/g)?.length, 3);
    };
    return eventually("the wait queue has three waiters that are not persisted yet", attempt, { withinMs: 60_000 });
  }

  async function assertServed(order: number[]): Promise<void> {
    let last = 0;
    for (const n of order) {
      const [, id, fence, label] = (await redis.get(lock))?.split(":") ?? [];
      assert.deepEqual([id, label], [idOf(n), "é 1"]);
      assert.ok(Number(fence) > last);
      last = Number(fence);
      await release(n);
    }
    assert.deepEqual((await redis.hkeys(queue)).sort(), ["expires", "fence", "next:", "prev:"]);
  }

  test("a Redis restart loses only the waiters that were not persisted yet, and they can rejoin the wait queue", async () => {
    await fill();
    await restart();
    for (const n of [4, 3, 2, 1]) await acquire(n);
    await assertServed([0, 1, 4, 3, 2]);
  });

  const cases = [
    { event: "a handover", act: () => release(0), order: [1, 2, 3, 4] },
    { event: "a waiter that leaves", act: () => release(3), order: [0, 1, 2, 4] },
    { event: "a repeated request", act: () => acquire(3), order: [0, 1, 2, 3, 4] },
    { event: "a fourth waiter", act: () => acquire(5), order: [0, 1, 2, 3, 4, 5] },
  ];
  for (const { event, act, order } of cases) {
    test(`${event} persists the wait queue and its last fencing token`, async () => {
      await fill();
      await act();
      const stored = await redis.hgetall(queue);
      await restart();
      assert.deepEqual(await redis.hgetall(queue), stored);
      await assertServed(order);
    });
  }
});
