import type { EventEmitter } from "node:events";
import type { PoolState } from "../branch-queue.ts";
import type { MariadbPool } from "./driver.ts";

export interface ClosablePool extends MariadbPool {
  end(): Promise<void>;
}

/** The members of mysql2's callback pool that are needed to copy it, and to tell whether it is full. */
interface DriverPool extends EventEmitter {
  readonly config?: {
    readonly connectionConfig?: { readonly clientFlags: number };
    readonly connectionLimit: number;
    readonly queueLimit: number;
    readonly waitForConnections: boolean;
  };
  readonly _allConnections?: { readonly length: number };
  readonly _freeConnections?: { readonly length: number };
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

export function poolState(pool: MariadbPool): PoolState | null {
  const { config, _allConnections: all, _freeConnections: free } = (pool as { readonly pool?: DriverPool }).pool ?? {};
  if (config === undefined || all === undefined || free === undefined) return null;
  const size = config.connectionLimit || Number.POSITIVE_INFINITY;
  const maxWaitMs = config.waitForConnections && config.queueLimit === 0 ? Number.POSITIVE_INFINITY : 0;
  return { size, isFull: all.length - free.length >= size, maxWaitMs };
}
