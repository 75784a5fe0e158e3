/** Turns a URL or a `pg.Pool` into a way to open connections. */

import type { TlsOptions } from "../../../client/connection/grpc/options.ts";
import { type Configured, configure, isNative } from "../../../client/drivers/postgres/configure.ts";
import { copyOf } from "../../../client/drivers/postgres/parameters.ts";
import { warnIfPasswordDisplaced } from "../../../client/drivers/postgres/password.ts";
import type { DriverClass, DriverClient } from "../../../client/drivers/postgres/pg-client.ts";
import { EXAMPLE, PostgresUrl } from "../../../client/drivers/postgres/url.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { isOverLimit, markFailedLogin } from "./errors.ts";
import { loadDriver } from "./load-driver.ts";
import { Logins, type PasswordFunction } from "./logins.ts";
import { Connection, type PgClient } from "./pg.ts";

/**
 * A `pg.Pool`. Quorate opens its own connections with the pool's settings, so that lease renewals never wait behind the
 * application's queries.
 */
export interface PostgresPoolLike {
  readonly totalCount: number;
  connect(): Promise<unknown>;
}

/** A `postgres://` URL, or a `pg.Pool`. */
export type PostgresTarget = string | URL | PostgresPoolLike;

interface PgPool {
  readonly Client: DriverClass;
  readonly options: { readonly password?: unknown; readonly onConnect?: (client: PgClient) => unknown };
  listeners(event: "connect"): readonly ((client: PgClient) => unknown)[];
}

export interface Dialler {
  /** Describes the server without secrets: `PostgreSQL at 127.0.0.1:5432`. */
  readonly name: string;
  /** Set once a connection has shown that no pooler is in between. */
  isDirect?: boolean;
  /** Whether the server refused the last connection because it has too many. */
  isAtLimit?: boolean;
  readonly logins: Logins;
  /**
   * Returns the connection at once, so that the caller can destroy it while it opens. Except for the first, which
   * is checked next, it has opened only once it has run a statement, because a pooler may queue it after the login.
   */
  dial(): { readonly connection: Connection; readonly opened: Promise<void> };
}

const DEFAULTS = { fallback_application_name: "quorate", keepAlive: true };

/**
 * @param main the client's dialler, if this one is for its `listenUrl`
 * @throws QuorateError `INVALID_ARGUMENT`, which contains no secret
 */
export async function diallerFor(target: PostgresTarget, tls?: TlsOptions, main?: Dialler): Promise<Dialler> {
  const logins = new Logins(nodeClock, main?.logins);
  if (typeof target === "string" || target instanceof URL)
    return diallerOf(await fromUrl(String(target).trim(), tls), logins);
  const pool = Object(target) as Partial<PgPool>;
  if (typeof pool.Client !== "function" || pool.options === undefined) {
    throw invalidArgument(`connect: target is neither a URL nor a pg.Pool: give a pool, or a URL such as ${EXAMPLE}`);
  }
  if (tls !== undefined) throw invalidArgument("connect: tls applies only to a URL: set ssl in the pool's options");
  const { options } = pool as PgPool;
  warnIfPasswordDisplaced(options);
  // Timeouts and idle connections need the socket.
  const Client = isNative(pool.Client, options) ? await loadClient() : pool.Client;
  const { password } = options;
  const followed = copyOf(options);
  // A pool's password is not enumerable, which decides whether `pg` uses it beside a URL.
  if (typeof password === "function")
    Object.defineProperty(followed, "password", { value: logins.follow(password as PasswordFunction) });
  return diallerOf(configure(Client, followed, "store"), logins, async (client) => {
    await options.onConnect?.(client);
    for (const listener of (pool as PgPool).listeners("connect")) listener(client);
  });
}

async function loadClient(): Promise<DriverClass> {
  return (await loadDriver<{ readonly Client: DriverClass }>()).Client;
}

async function fromUrl(url: string, tls: TlsOptions | undefined): Promise<Configured> {
  const invalid = (problem: string): Error => new PostgresUrl(url, "connect").invalid(problem);
  if (!/^postgres(ql)?:\/\//i.test(url)) throw invalid("does not start with postgres://");
  // `pg` would take parts of such a password for the host, the port or the database, and errors would show them.
  if (/^\w+:\/\/[^/?#]*:[^/?#]*(?:[/#][^?]*|\?[^=]*)@/.test(url)) {
    throw invalid('has "@" after its host: percent-encode "/", "?" and "#" in the password');
  }
  return configure(await loadClient(), { ...DEFAULTS, connectionString: url }, "store", tls);
}

function diallerOf(
  { Client, config, address }: Configured,
  logins: Logins,
  prepare?: (client: PgClient) => Promise<void>,
): Dialler {
  const create = (): PgClient => new Client(config) as DriverClient & PgClient;
  let hasConnected = false;
  const dialler: Dialler = {
    name: `PostgreSQL at ${address}`,
    logins,
    dial() {
      const connection = new Connection(create, nodeClock);
      const isFirst = !hasConnected;
      const open = async (): Promise<void> => {
        await logins.attempt(() => connection.login(), connection.closed());
        await prepare?.(connection.client);
        if (!isFirst) await (dialler.isDirect === false ? connection.query("SELECT 1") : connection.setUp());
        dialler.isAtLimit = false;
        hasConnected = true;
      };
      const fail = (error: unknown): never => {
        dialler.isAtLimit = isOverLimit(error);
        if (!isFirst) markFailedLogin(error);
        throw error;
      };
      return { connection, opened: open().catch(fail) };
    },
  };
  return dialler;
}
