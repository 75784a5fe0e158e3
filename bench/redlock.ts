/** The `redlock` client that locks are compared with. */
import { Redis } from "ioredis";
import { Redlock } from "../test/backends/redis/redlock.ts";

/** The TTL of locks and sessions, for every library. */
export const LOCK_TTL_MS = 30_000;

/** `redlock` has no wait queue, so it polls. This delay is a tenth of its default. */
const RETRY = { retryCount: -1, retryDelay: 20, retryJitter: 10 };

/** A client with its own connection. */
export interface LockClient {
  /** Acquires the lock, waiting if it is held, and releases it. */
  readonly cycle: () => Promise<void>;
  close(): Promise<unknown>;
}

export async function connectRedlock(url: string): Promise<LockClient> {
  const redis = new Redis(url);
  await redis.ping();
  const locks = new Redlock([redis], RETRY);
  return { cycle: async () => await (await locks.lock("bench", LOCK_TTL_MS)).unlock(), close: () => redis.quit() };
}
