import { writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { eventually } from "./eventually.ts";
import { freePort } from "./ports.ts";
import { APP_ROLE, type PostgresServer } from "./postgres-server.ts";
import type { Program } from "./programs.ts";
import { ServerProcess } from "./server-process.ts";

const BINARY = "/usr/sbin/pgbouncer";

export const PGBOUNCER: Program = { name: "PgBouncer", package: "pgbouncer", probe: [BINARY, "--version"] };

export interface PoolSettings {
  readonly mode: "session" | "transaction" | "statement";
  /** The number of server connections. Defaults to PgBouncer's default of 20. */
  readonly size?: number;
}

/** PgBouncer with default settings, in front of a server's database. Each pool has a database name of its own. */
export class Pgbouncer<Name extends string> {
  readonly port: number;
  readonly #user: string;
  readonly #process = new ServerProcess({ name: "PgBouncer", user: "postgres" });

  private constructor(port: number, user: string) {
    this.port = port;
    this.#user = user;
  }

  /** @param settings additional lines of the section `[pgbouncer]` */
  static async start<Name extends string>(
    server: PostgresServer,
    pools: Readonly<Record<Name, PoolSettings>>,
    settings: readonly string[] = [],
  ): Promise<Pgbouncer<Name>> {
    const { username, pathname } = new URL(server.connectionString);
    const pooler = new Pgbouncer<Name>(await freePort(), username);
    const [users, config] = [join(pooler.#process.folder, "users"), join(pooler.#process.folder, "pgbouncer.ini")];
    const target = `host=127.0.0.1 port=${server.port} dbname=${pathname.slice(1)}`;
    const databases = Object.entries<PoolSettings>(pools).map(
      ([name, { mode, size }]) => `${name} = ${target} pool_mode=${mode}${size ? ` pool_size=${size}` : ""}`,
    );
    const listener = ["listen_addr = 127.0.0.1", `listen_port = ${pooler.port}`, "unix_socket_dir ="];
    const login = ["auth_type = trust", `auth_file = ${users}`];
    writeFileSync(users, `"${username}" ""\n"${APP_ROLE}" ""\n`);
    writeFileSync(
      config,
      ["[databases]", ...databases, "[pgbouncer]", ...listener, ...login, ...settings, ""].join("\n"),
    );
    pooler.#process.start(BINARY, [config]);
    const probe = pooler.pool(Object.keys(pools)[0] as Name);
    try {
      await eventually("PgBouncer answers", () => probe.query("SELECT 1"), { withinMs: 30_000 });
    } catch (error) {
      await pooler.stop();
      throw new Error(`PgBouncer did not start:\n${pooler.#process.log}`, { cause: error });
    } finally {
      await probe.end();
    }
    return pooler;
  }

  /** @param port Overrides PgBouncer's port, to connect through a proxy. */
  url(name: Name, port: number = this.port): string {
    return `postgres://${this.#user}@127.0.0.1:${port}/${name}`;
  }

  /** Returns a client pool that ignores errors on idle connections, so that it survives their loss. */
  pool(name: Name, options: pg.PoolConfig = {}): pg.Pool {
    return new pg.Pool({ connectionString: this.url(name), ...options }).on("error", () => undefined);
  }

  async stop(): Promise<void> {
    await this.#process.remove();
  }
}
