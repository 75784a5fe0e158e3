import type { EventEmitter } from "node:events";
import type { MariadbPool } from "./driver.ts";

export interface ClosablePool extends MariadbPool {
  end(): Promise<void>;
}

/** The members of mysql2's callback pool that are needed to copy it. */
interface DriverPool extends EventEmitter {
  readonly config?: { readonly connectionConfig?: { readonly clientFlags: number } };
  promise(): ClosablePool;
}

interface DriverConnection {
  readonly stream: { ref?(): void; unref?(): void };
}

/** `FOUND_ROWS` and `MULTI_STATEMENTS` are capability flags of the MySQL client/server protocol. */
const FOUND_ROWS = 0x2;
const MULTI_STATEMENTS = 0x1_0000;

/**
 * Creates a second pool with the settings and `connection` listeners of `pool`, or returns null if `pool` is not a
 * mysql2 pool. The new pool accepts several statements per query. Its idle connections do not keep the process alive,
 * because an application may close only its own pool.
 */
export function reservedPool(pool: MariadbPool, size: number): ClosablePool | null {
  const original = (pool as { readonly pool?: DriverPool }).pool;
  const settings = original?.config?.connectionConfig;
  if (original === undefined || settings === undefined) return null;
  const connectionConfig: unknown = Object.assign(Object.create(Reflect.getPrototypeOf(settings)), settings, {
    clientFlags: settings.clientFlags | FOUND_ROWS | MULTI_STATEMENTS,
  });
  const Pool = original.constructor as new (options: { readonly config: object }) => DriverPool;
  const limits = { connectionLimit: size, maxIdle: size, waitForConnections: true, queueLimit: 0 };
  const copy = new Pool({ config: { ...original.config, ...limits, connectionConfig } });
  copy.on("connection", (connection) => original.emit("connection", connection));
  copy.on("acquire", ({ stream }: DriverConnection) => stream.ref?.());
  copy.on("release", ({ stream }: DriverConnection) => stream.unref?.());
  return copy.promise();
}
