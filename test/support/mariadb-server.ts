import { join } from "node:path";
import mysql from "mysql2/promise";
import { eventually } from "./eventually.ts";
import { fromConda } from "./install.ts";
import { freePorts } from "./ports.ts";
import type { Program } from "./programs.ts";
import { ServerProcess, type ServerSettings } from "./server-process.ts";

/** A server that implements the MySQL protocol, and how to set it up. */
interface MysqlKind extends Program, ServerSettings {
  readonly server: string;
  /** Returns the command that initializes the data directory `data`. */
  setUp(data: string): readonly [string, ...string[]];
  readonly flags: readonly string[];
}

const MARIADBD = "/usr/sbin/mariadbd";
const MYSQL_VERSIONS: ReadonlyMap<string, string> = new Map([
  ["8.4", "8.4.2"],
  ["9", "9.6.0"],
]);

export const MARIADB: MysqlKind = {
  name: "MariaDB",
  package: "mariadb-server",
  probe: [MARIADBD, "--version"],
  server: MARIADBD,
  user: "mysql",
  setUp: (data) => [
    "mariadb-install-db",
    "--no-defaults",
    "--auth-root-authentication-method=normal",
    "--skip-test-db",
    `--datadir=${data}`,
  ],
  flags: ["--skip-name-resolve"],
};

/** The release series that `QUORATE_TEST_MYSQL` selects. The stage `mysql-9` repeats the tests on the newer one. */
export const MYSQL: MysqlKind = mysqlOf(process.env["QUORATE_TEST_MYSQL"] ?? "8.4");

function mysqlOf(series: string): MysqlKind {
  const version = MYSQL_VERSIONS.get(series);
  if (version === undefined) {
    throw new Error(`QUORATE_TEST_MYSQL is "${series}": use ${[...MYSQL_VERSIONS.keys()].join(" or ")}`);
  }
  const program = fromConda("MySQL", [`mysql-server=${version}`]);
  const server = join(program.directory, "bin", "mysqld");
  // The server runs as the tests' user, because another user may be unable to read the tests' cache.
  const user = process.getuid?.() === 0 ? ["--user=root"] : [];
  return {
    ...program,
    server,
    setUp: (data) => [server, "--no-defaults", ...user, "--initialize-insecure", `--datadir=${data}`],
    flags: [...user, "--mysqlx=OFF"],
  };
}

const READY_WITHIN_MS = 60_000;
const DATABASE = "bank";

export interface MariadbServerOptions {
  /** Default: MariaDB. */
  readonly kind?: MysqlKind;
  /** Additional flags, such as `["--innodb-flush-log-at-trx-commit=2"]`. */
  readonly flags?: readonly string[];
}

/** A MariaDB or MySQL server with one empty database. */
export class MariadbServer {
  readonly port: number;
  readonly #kind: MysqlKind;
  readonly #process: ServerProcess;
  readonly #flags: readonly string[];

  private constructor(port: number, { kind = MARIADB, flags = [] }: MariadbServerOptions) {
    this.port = port;
    this.#kind = kind;
    this.#process = new ServerProcess(kind);
    this.#flags = flags;
  }

  static async start(options: MariadbServerOptions = {}): Promise<MariadbServer> {
    const [port] = (await freePorts(1)) as [number];
    const server = new MariadbServer(port, options);
    try {
      const [file, ...args] = server.#kind.setUp(join(server.#process.folder, "data"));
      server.#process.setUp(file, args);
      await server.restart();
      const connection = await mysql.createConnection({ ...server.address, database: "" });
      await connection.query(`CREATE DATABASE ${DATABASE}`);
      await connection.end();
    } catch (error) {
      await server.stop();
      throw error;
    }
    return server;
  }

  /** Connection options for `createPool` and `createConnection`. */
  get address(): { host: string; port: number; user: string; database: string } {
    return { host: "127.0.0.1", port: this.port, user: "root", database: DATABASE };
  }

  pool(options: mysql.PoolOptions = {}): mysql.Pool {
    return mysql.createPool({ ...this.address, ...options });
  }

  /** Starts the server on its existing data, and waits until it accepts queries. */
  async restart(): Promise<void> {
    await eventually(
      `${this.#kind.name} accepts queries`,
      async () => {
        if (!this.#process.isRunning) this.#launch();
        try {
          const connection = await mysql.createConnection({ ...this.address, database: "" });
          await connection.query("SELECT 1");
          await connection.end();
        } catch (error) {
          throw new Error(`${error instanceof Error ? error.message : String(error)}\n${this.#process.log}`, {
            cause: error,
          });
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
    const flags = [
      "--no-defaults",
      `--datadir=${join(folder, "data")}`,
      `--socket=${join(folder, "socket")}`,
      `--pid-file=${join(folder, "pid")}`,
      `--port=${this.port}`,
      "--bind-address=127.0.0.1",
      "--innodb-buffer-pool-size=32M",
      ...this.#kind.flags,
      ...this.#flags,
    ];
    this.#process.start(this.#kind.server, flags);
  }
}
