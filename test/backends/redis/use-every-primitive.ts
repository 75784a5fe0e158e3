import assert from "node:assert/strict";
import type { HeldLock, RedisClient } from "../../../src/backends/redis/index.ts";

const LIMIT = { timeoutMs: 60_000 };

/** Passes each primitive from one client to the other, on a server without data. */
export async function useEveryPrimitive(first: RedisClient, second: RedisClient): Promise<void> {
  const handOver = async (acquire: (q: RedisClient) => Promise<HeldLock>): Promise<void> => {
    const held = await acquire(first);
    const waiting = acquire(second);
    // This round trip gives the waiter time to join the wait queue.
    await second.counter("count").add(1, LIMIT);
    await held.release(LIMIT);
    assert.ok((await waiting).fence > held.fence);
  };
  await handOver((q) => q.lock("invoice/42").acquire(LIMIT));
  await handOver((q) => q.semaphore("pool", { permits: 1 }).acquire(LIMIT));
  await handOver((q) => q.election("leader").campaign("me", LIMIT));
  assert.equal((await first.election("leader").leader(LIMIT))?.value, "me");
  assert.equal(await first.counter("count").get(LIMIT), 3n);
  assert.equal(await first.rateLimiter("api", { limit: 1, windowMs: 60_000 }).tryAcquire(LIMIT), true);
  assert.ok((await first.lock("invoice/42").status(LIMIT)).holder);
}
