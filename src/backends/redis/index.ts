/** `quorate/redis`: locks, semaphores, elections, counters and rate limiters on Redis. */

import { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import type {
  CoordinationClient,
  CounterProvider,
  RateLimiterProvider,
  WeightedSemaphoreProvider,
  WithStatus,
} from "../../client/coordination/interfaces.ts";
import { createClient } from "../../client/drivers/client.ts";
import { DEFAULT_TTL_MS } from "../../client/drivers/connect.ts";
import type { Backend } from "../../client/drivers/driver.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import { clientClock } from "../../shared/node/clock.ts";
import { redisCapabilities } from "./capabilities.ts";
import { openConnection } from "./connection/open.ts";
import { REDIS_OPTIONS, type RedisOptions, type RedisTarget } from "./connection/options.ts";
import { Context } from "./context.ts";
import { Counters } from "./counters.ts";
import { Elections } from "./elections.ts";
import { Locks } from "./locks.ts";
import { semaphoreDriver } from "./semaphore.ts";

export * from "../../client/drivers/public.ts";
export type { RedisClientLike, RedisOptions, RedisTarget } from "./connection/options.ts";

/** A Quorate client on Redis. */
export interface RedisClient
  extends CoordinationClient,
    WeightedSemaphoreProvider,
    CounterProvider,
    RateLimiterProvider {}

/**
 * Connects to a Redis server, Sentinel group or Cluster.
 * @param target a URL such as `redis://127.0.0.1:6379`, or a node-redis or ioredis client
 * @throws QuorateError `INVALID_ARGUMENT`, `UNAVAILABLE`, `AUTH_FAILED`, `PERMISSION_DENIED`, `UNIMPLEMENTED`
 */
export async function connect(target: RedisTarget, options?: RedisOptions): Promise<WithStatus<RedisClient>> {
  options = checkOptions("connect", options, REDIS_OPTIONS);
  const clock = clientClock();
  const connection = await openConnection(target, options, clock);
  const context = new Context(connection, Math.ceil(options.sessionTtlMs ?? DEFAULT_TTL_MS), clock);
  const locks = new Locks(context);
  const elections = new Elections(context);
  const counters = new Counters(context);
  const backend = {
    capabilities: redisCapabilities(context.ttlMs),
    progress: new ProgressMonitor(clock, connection.name),
    ping: () => connection.ping(),
    // Each holder and waiter has its own deadline, so any TTL that the option allows works.
    checkTtl: () => {},
    lock: (name) => locks.driver(name),
    semaphore: (name, permits) => semaphoreDriver(context, name, permits),
    election: (name) => elections.driver(name),
    counter: (name) => counters.counter(name),
    rateLimiter: (name, limits) => counters.rateLimiter(name, limits),
    close: () => connection.close(),
  } satisfies Backend;
  return createClient(backend, options.logger);
}
