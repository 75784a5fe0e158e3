import assert from "node:assert/strict";
import { globSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { eventually } from "./eventually.ts";
import { freePorts } from "./ports.ts";
import type { Program } from "./programs.ts";
import { ServerProcess } from "./server-process.ts";

/** Debian installs the binaries of each PostgreSQL version in a separate folder. */
const BINARIES =
  process.env["QUORATE_TEST_POSTGRES"] ??
  globSync("/usr/lib/postgresql/*/bin").sort().at(-1) ??
  "/usr/lib/postgresql/bin";

export const POSTGRES: Program = {
  name: "PostgreSQL",
  package: "postgresql",
  probe: [join(BINARIES, "postgres"), "--version"],
};

const READY_WITHIN_MS = 60_000;
const USER = "quorate";
/** The role that `harden` creates. */
export const APP_ROLE = "application";

export interface PostgresServerOptions {
  /** The maximum number of prepared transactions. Default 64. */
  readonly preparedTransactions?: number;
  /** Server settings. They override the defaults, and `ALTER SYSTEM` cannot change them. */
  readonly settings?: Readonly<Record<string, string | number>>;
  /** Lines of `pg_hba.conf` that precede the rules that trust everybody. */
  readonly hba?: readonly string[];
  /** Files to create in the data directory, by name, such as `server.crt`. */
  readonly files?: Readonly<Record<string, string>>;
}

/** A PostgreSQL server with one empty database. */
export class PostgresServer {
  readonly port: number;
  readonly #process = new ServerProcess({ name: "PostgreSQL", user: "postgres" });
  readonly #options: PostgresServerOptions;

  private constructor(port: number, options: PostgresServerOptions) {
    this.port = port;
    this.#options = options;
  }

  static start(options: PostgresServerOptions = {}): Promise<PostgresServer> {
    const args = ["--username", USER, "--auth", "trust", "--encoding", "UTF8", "--locale", "C.UTF-8"];
    return PostgresServer.#create(options, "initdb", args);
  }

  /** Starts a streaming standby of this server. `name` is what `synchronous_standby_names` calls it. */
  startStandby(name: string): Promise<PostgresServer> {
    const source = `${this.connectionString}?application_name=${name}`;
    const args = ["--dbname", source, "--write-recovery-conf", "--checkpoint", "fast"];
    return PostgresServer.#create(this.#options, "pg_basebackup", args);
  }

  static async #create(options: PostgresServerOptions, program: string, args: string[]): Promise<PostgresServer> {
    const [port] = (await freePorts(1)) as [number];
    const server = new PostgresServer(port, options);
    const data = join(server.#process.folder, "data");
    const trust = ["local all all trust", "host all,replication all 127.0.0.1/32 trust"];
    const files = { ...options.files, "pg_hba.conf": [...(options.hba ?? []), ...trust].join("\n") };
    try {
      server.#process.setUp(server.program(program), [...args, "--no-sync", "--pgdata", data]);
      for (const [name, content] of Object.entries(files)) {
        // The server requires that its user owns a private key.
        const draft = join(server.#process.folder, name);
        writeFileSync(draft, content);
        server.#process.setUp("install", ["-m", "600", draft, join(data, name)]);
        rmSync(draft);
      }
      await server.restart();
    } catch (error) {
      await server.stop();
      throw error;
    }
    return server;
  }

  /** The connection string for `pg.Pool` and `pg.Client`. */
  get connectionString(): string {
    return `postgres://${USER}@127.0.0.1:${this.port}/postgres`;
  }

  /** Returns the path of one of PostgreSQL's programs, such as `pg_dump`. */
  program(name: string): string {
    return join(BINARIES, name);
  }

  /** Runs SQL as the superuser, on a connection of its own. Returns the rows. */
  async query(text: string, values?: unknown[]): Promise<pg.QueryResultRow[]> {
    const client = new pg.Client({ connectionString: this.connectionString }).on("error", () => undefined);
    try {
      await client.connect();
      return (await client.query(text, values)).rows;
    } finally {
      await client.end().catch(() => undefined);
    }
  }

  /** Revokes the default privileges of PUBLIC, and creates `APP_ROLE`, which may only connect. Returns its URL. */
  async harden(): Promise<string> {
    await this.query(`
      REVOKE ALL ON DATABASE postgres FROM PUBLIC;
      REVOKE ALL ON SCHEMA public FROM PUBLIC;
      REVOKE ALL ON LANGUAGE plpgsql, sql FROM PUBLIC;
      ALTER DEFAULT PRIVILEGES REVOKE ALL ON ROUTINES FROM PUBLIC;
      ALTER DEFAULT PRIVILEGES REVOKE ALL ON TYPES FROM PUBLIC;
      CREATE ROLE ${APP_ROLE} LOGIN;
      GRANT CONNECT ON DATABASE postgres TO ${APP_ROLE}`);
    return this.connectionString.replace(USER, APP_ROLE);
  }

  /** Lets only superusers call `pg_logical_emit_message`, whose signatures depend on the server's version. */
  async forbidLogicalMessages(): Promise<void> {
    const found = await this.query("SELECT oid::regprocedure FROM pg_proc WHERE proname = 'pg_logical_emit_message'");
    await this.query(`REVOKE ALL ON FUNCTION ${found.map(({ oid }) => oid).join(", ")} FROM PUBLIC`);
  }

  /** Changes a setting with `ALTER SYSTEM`, and waits until new sessions have it. */
  async configure(name: string, value: string): Promise<void> {
    await this.query(`ALTER SYSTEM SET ${name} = ${pg.escapeLiteral(value)}`);
    await this.query("SELECT pg_reload_conf()");
    const isSet = async (): Promise<void> =>
      assert.deepEqual(await this.query("SELECT current_setting($1) AS value", [name]), [{ value }]);
    await eventually(`${name} is ${value}`, isSet, { withinMs: READY_WITHIN_MS });
  }

  /** Turns a standby into a primary that waits for no standby. */
  async promote(): Promise<void> {
    await this.configure("synchronous_standby_names", "");
    await this.query("SELECT pg_promote()");
  }

  /** Returns a pool that ignores errors on idle connections, so that it survives a server crash. */
  pool(options: pg.PoolConfig = {}): pg.Pool {
    const pool = new pg.Pool({ connectionString: this.connectionString, ...options });
    pool.on("error", () => undefined);
    return pool;
  }

  /** Starts the server on its existing data, and waits until it accepts queries. */
  async restart(): Promise<void> {
    await eventually(
      "PostgreSQL accepts queries",
      async () => {
        // PostgreSQL refuses to start until all processes of the killed server have exited, so the launch may have to
        // be repeated.
        if (!this.#process.isRunning) this.#launch();
        const client = new pg.Client({ connectionString: this.connectionString });
        client.on("error", () => undefined);
        try {
          await client.connect();
          await client.query("SELECT 1");
        } catch (error) {
          throw new Error(`${error instanceof Error ? error.message : String(error)}\n${this.#process.log}`, {
            cause: error,
          });
        } finally {
          await client.end().catch(() => undefined);
        }
      },
      { withinMs: READY_WITHIN_MS, everyMs: 100 },
    );
  }

  /** Kills the server with SIGKILL. */
  async kill(): Promise<void> {
    await this.#process.kill();
  }

  /** Shuts the server down cleanly, and keeps its data. */
  async shutDown(): Promise<void> {
    const { pid } = this.#process;
    if (pid !== undefined) process.kill(pid, "SIGINT");
    await eventually("PostgreSQL exits", () => assert.ok(!this.#process.isRunning), { withinMs: READY_WITHIN_MS });
  }

  async stop(): Promise<void> {
    await this.#process.remove();
  }

  #launch(): void {
    const { folder } = this.#process;
    const settings = {
      listen_addresses: "127.0.0.1",
      port: this.port,
      unix_socket_directories: folder,
      max_prepared_transactions: this.#options.preparedTransactions ?? 64,
      max_connections: 200,
      ...this.#options.settings,
    };
    const args = Object.entries(settings).flatMap(([name, value]) => ["-c", `${name}=${value}`]);
    this.#process.start(this.program("postgres"), ["-D", join(folder, "data"), ...args]);
  }
}
