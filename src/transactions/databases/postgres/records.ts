/** The SQL that stores three-phase commit records in PostgreSQL. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { RECORD_TABLE, type RecordDialect, type RecordSession } from "../sql-records.ts";
import { SqlState, sqlState } from "./driver.ts";
import { type Queryable, readReplicated } from "./replication.ts";
import { SHOW_WARNINGS } from "./statements.ts";

/**
 * The table's schema is always `public`, because processes with different search paths see the same branches, and must
 * see the same records.
 */
const TABLE = `public.${RECORD_TABLE}`;

const INSPECT = `SELECT quote_ident(current_user) AS role, current_setting('transaction_read_only') AS "readOnly",
  (SELECT relpersistence::text FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
    WHERE nspname = 'public' AND relname = '${RECORD_TABLE}') AS persistence`;

/**
 * Makes the transaction's commit durable. Unlike PREPARE TRANSACTION, COMMIT skips the disk sync if
 * `synchronous_commit` is off, so that value is overridden. Other values are kept.
 */
const DURABLE =
  "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";
const BEGIN = ["BEGIN ISOLATION LEVEL READ COMMITTED", DURABLE, SHOW_WARNINGS];

export const POSTGRES_RECORDS: RecordDialect = {
  table: TABLE,
  createTable: `CREATE TABLE IF NOT EXISTS ${TABLE} (participant text, name text, record text NOT NULL, PRIMARY KEY (participant, name))`,
  literal: (text) => `E'${text.replace(/['\\]/g, "$&$&")}'`,
  insertIfAbsent: (into) => `INSERT ${into} ON CONFLICT (participant, name) DO NOTHING`,
  isDenied: (error) => sqlState(error) === SqlState.insufficientPrivilege,
  isDeadlock: (error) => sqlState(error) === SqlState.deadlock,
};

export function recordSession(session: Queryable, ctx: OperationContext): RecordSession {
  return {
    async inspect() {
      const { role, readOnly, persistence } = (await session.query(INSPECT)).rows[0] ?? {};
      return {
        exists: persistence !== null,
        problem: problemOf(String(readOnly), String(persistence)),
        grant: `GRANT USAGE ON SCHEMA public TO ${String(role)}; GRANT SELECT, INSERT, UPDATE, DELETE ON ${TABLE} TO ${String(role)}`,
      };
    },
    rows: async (query) => (await session.query(query)).rows,
    async write(statements) {
      const results = await session.results([...BEGIN, ...statements, "COMMIT"].join("; "));
      return results.slice(BEGIN.length, -1).map(({ rowCount }) => rowCount ?? 0);
    },
    async read(condition) {
      const query = `SELECT record FROM ${TABLE} WHERE ${condition}`;
      const [row] = await readReplicated(session, query, ctx, { settings: [DURABLE] });
      return row === undefined ? null : String(row["record"]);
    },
  };
}

function problemOf(readOnly: string, persistence: string): string | null {
  if (readOnly === "on")
    return "the connection is read-only: connect to the primary, with default_transaction_read_only off";
  if (persistence === "u") return `a crash empties an unlogged table: run ALTER TABLE ${TABLE} SET LOGGED`;
  return null;
}
