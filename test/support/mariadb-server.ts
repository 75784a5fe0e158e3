import { join } from "node:path";
import mysql from "mysql2/promise";
import { eventually } from "./eventually.ts";
import { freePorts } from "./ports.ts";
import type { Program } from "./programs.ts";
import { ServerProcess } from "./server-process.ts";

/** A server that implements the MySQL protocol, and how to set it up. */
interface MysqlKind extends Program {
  readonly server: string;
  /** Returns the command that initializes the data directory `data`. */
  setUp(data: string): readonly [string, ...string[]];
  readonly flags: readonly string[];
}

const MARIADBD = "/usr/sbin/mariadbd";
const MYSQLD = process.env["QUORATE_MYSQLD"] ?? "mysqld";

export const MARIADB: MysqlKind = {
  name: "MariaDB",
  package: "mariadb-server",
  probe: [MARIADBD, "--version"],
  server: MARIADBD,
  setUp: (data) => [
    "mariadb-install-db",
    "--no-defaults",
    "--auth-root-authentication-method=normal",
    "--skip-test-db",
    `--datadir=${data}`,
  ],
  flags: ["--skip-name-resolve"],
};

/** Debian has no MySQL package. The probe checks that `mysqld` is not MariaDB's binary of the same name. */
export const MYSQL: MysqlKind = {
  name: "MySQL",
  advice: "install MySQL Server, or set QUORATE_MYSQLD to the path of its mysqld",
  probe: ["sh", "-c", '"$0" --version | grep -v MariaDB', MYSQLD],
  optional: true,
  server: MYSQLD,
  setUp: (data) => [MYSQLD, "--no-defaults", "--initialize-insecure", `--datadir=${data}`],
  flags: ["--mysqlx=OFF"],
};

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
    this.#process = new ServerProcess({ name: kind.name, user: "mysql" });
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
