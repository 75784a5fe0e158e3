import type { EventEmitter } from "node:events";
import type { PostgresPool } from "./driver.ts";

/** The members of `pg.Pool` that are needed to copy it. */
export interface DriverPool extends PostgresPool, EventEmitter {
  readonly options: { readonly password?: unknown };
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
