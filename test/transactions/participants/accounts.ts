/**
 * What takes part in transactions, each behind the same face: accounts with a balance, on a real server, which can be
 * killed. The suite is the same for all of them.
 */

import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import type { Program } from "../../support/programs.ts";
import { type AnyParticipant, type DatabaseKind, participantAt } from "./participant-at.ts";

/** A server, with a table of accounts. */
export interface AccountsDatabase {
  readonly port: number;
  /** One process's way to it, with a pool of its own. @param port of something that stands before the server */
  participant(options?: { readonly name?: string; readonly port?: number }): AnyParticipant;
  /** Sees what is committed. */
  query(text: string): Promise<readonly object[]>;
  kill(): Promise<void>;
  restart(): Promise<void>;
  stop(): Promise<void>;
}

export interface Kind {
  readonly name: DatabaseKind;
  readonly program: Program;
  /** In the text of the statement that prepares. */
  readonly prepareStatement: string;
  start(): Promise<AccountsDatabase>;
}

/** How many connections a participant of the suite has: more than one test keeps busy. */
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
