import type { EventEmitter } from "node:events";
import type { PoolState } from "../branch-queue.ts";
import type { PostgresPool } from "./driver.ts";

/** The members of `pg.Pool` that are needed to copy it, and to tell whether it is full. */
export interface DriverPool extends PostgresPool, EventEmitter {
  readonly options: {
    readonly password?: unknown;
    readonly max: number | string;
    readonly connectionTimeoutMillis?: number;
  };
  readonly totalCount: number;
  readonly idleCount: number;
  readonly waitingCount: number;
  readonly Client: unknown;
  end(): Promise<void>;
}

/**
 * Creates a second pool with the settings and `connect` listeners of `pool`, or returns null if `pool` is not a
 * `pg.Pool`. Its idle connections do not keep the process alive, because an application may close only its own pool.
 */
export function reservedPool(pool: PostgresPool, size: number): DriverPool | null {
  // Find the `pg.Pool` class in the prototype chain, because a subclass may have a different constructor.
  let prototype = Reflect.getPrototypeOf(pool);
  while (prototype !== null && !Object.hasOwn(prototype, "expiredCount")) prototype = Reflect.getPrototypeOf(prototype);
  if (prototype === null || !("options" in pool && "Client" in pool)) return null;
  const Pool = prototype.constructor as new (options: object) => DriverPool;
  const original = pool as DriverPool;
  const { options, Client } = original;
  // The password is copied explicitly, because it is not an enumerable property.
  const copy = new Pool({ ...options, password: options.password, Client, min: 0, max: size, allowExitOnIdle: true });
  copy.on("connect", (client) => original.emit("connect", client));
  // Ignore errors of idle connections, because the pool replaces those connections.
  copy.on("error", () => undefined);
  return copy;
}

export function poolState(pool: PostgresPool): PoolState | null {
  if (!("expiredCount" in pool && "options" in pool && "Client" in pool)) return null;
  const { options, totalCount, idleCount, waitingCount } = pool as PostgresPool as DriverPool;
  const size = Number(options.max);
  return {
    size,
    isFull: totalCount - idleCount + waitingCount >= size,
    maxWaitMs: Number(options.connectionTimeoutMillis) || Number.POSITIVE_INFINITY,
  };
}
