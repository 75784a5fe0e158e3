import { globSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { eventually } from "./eventually.ts";
import { freePorts } from "./ports.ts";
import type { Program } from "./programs.ts";
import { ServerProcess } from "./server-process.ts";

/** Debian installs the binaries of each PostgreSQL version in a separate folder. */
const BINARIES = globSync("/usr/lib/postgresql/*/bin").sort().at(-1) ?? "/usr/lib/postgresql/bin";

export const POSTGRES: Program = {
  name: "PostgreSQL",
  package: "postgresql",
  probe: [join(BINARIES, "postgres"), "--version"],
};

const READY_WITHIN_MS = 60_000;
const USER = "quorate";

export interface PostgresServerOptions {
  /** The maximum number of prepared transactions. Default 64. */
  readonly preparedTransactions?: number;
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

  static async start(options: PostgresServerOptions = {}): Promise<PostgresServer> {
    const [port] = (await freePorts(1)) as [number];
    const server = new PostgresServer(port, options);
    const data = join(server.#process.folder, "data");
    const settings = ["--username", USER, "--auth", "trust", "--encoding", "UTF8", "--locale", "C.UTF-8", "--no-sync"];
    try {
      server.#process.setUp(join(BINARIES, "initdb"), [...settings, "--pgdata", data]);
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
    };
    const args = Object.entries(settings).flatMap(([name, value]) => ["-c", `${name}=${value}`]);
    this.#process.start(join(BINARIES, "postgres"), ["-D", join(folder, "data"), ...args]);
  }
}
