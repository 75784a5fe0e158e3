/**
 * A common interface to the databases that take part in transactions, so that one test suite runs against all of them.
 * Each is a real server that holds a table of account balances and can be killed.
 */

import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import type { Program } from "../../support/programs.ts";
import { type AnyParticipant, type DatabaseKind, participantAt } from "./participant-at.ts";

/** A database server with a table of accounts. */
export interface AccountsDatabase {
  readonly port: number;
  /** Creates a participant with its own pool, as a separate process would. Set `port` to connect through a proxy. */
  participant(options?: { readonly name?: string; readonly port?: number }): AnyParticipant;
  /** Runs a query outside any branch, so it sees only committed data. */
  query(text: string): Promise<readonly object[]>;
  kill(): Promise<void>;
  restart(): Promise<void>;
  stop(): Promise<void>;
}

export interface Kind {
  readonly name: DatabaseKind;
  readonly program: Program;
  /** Text that identifies the statement that prepares a transaction. */
  readonly prepareStatement: string;
  start(): Promise<AccountsDatabase>;
}

/** Pool size of each participant. It exceeds the number of connections that any test uses at once. */
const CONNECTIONS = 5;

const ACCOUNTS: readonly string[] = [
  "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)",
  "INSERT INTO accounts VALUES (1, 100), (2, 100), (3, 100), (4, 100)",
];

export const KINDS: readonly Kind[] = [
  {
    name: "PostgreSQL",
    program: POSTGRES,
    prepareStatement: "PREPARE TRANSACTION",
    async start() {
      const server = await PostgresServer.start();
      const pool = server.pool({ max: 2 });
      for (const statement of ACCOUNTS) await pool.query(statement);
      return {
        port: server.port,
        participant: ({ name = "accounts", port = server.port } = {}) =>
          participantAt("PostgreSQL", name, port, CONNECTIONS),
        query: async (text) => (await pool.query<object>(text)).rows,
        kill: () => server.kill(),
        restart: () => server.restart(),
        stop: async () => {
          await pool.end();
          await server.stop();
        },
      };
    },
  },
  ...([MARIADB, MYSQL] as const).map(
    (program): Kind => ({
      name: program === MYSQL ? "MySQL" : "MariaDB",
      program,
      prepareStatement: "XA PREPARE",
      async start() {
        const server = await MariadbServer.start({ kind: program });
        const pool = server.pool({ connectionLimit: 2 });
        for (const statement of ACCOUNTS) await pool.query(statement);
        return {
          port: server.port,
          participant: ({ name = "accounts", port = server.port } = {}) =>
            participantAt("MariaDB", name, port, CONNECTIONS),
          query: async (text) => {
            const [rows] = await pool.query(text);
            return Array.isArray(rows) ? rows : [];
          },
          kill: () => server.kill(),
          restart: () => server.restart(),
          stop: async () => {
            await pool.end();
            await server.stop();
          },
        };
      },
    }),
  ),
];
