/**
 * The SQL that stores three-phase commit records in MariaDB and MySQL. The table is in the connection's default
 * database.
 */

import { type RecordDialect, type RecordSession, RECORD_TABLE as TABLE } from "../sql-records.ts";
import { ErrorNumber, errorNumber } from "./driver.ts";
import type { MariadbSession } from "./session.ts";

const INSPECT = `SELECT DATABASE() AS db, CURRENT_USER() AS account, @@global.read_only AS readOnly,
  (SELECT engine FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '${TABLE}') AS engine`;

export const MARIADB_RECORDS: RecordDialect = {
  table: TABLE,
  // The columns are binary, because text comparisons ignore case and trailing spaces.
  createTable:
    `CREATE TABLE IF NOT EXISTS ${TABLE} (participant VARBINARY(60), name VARBINARY(60), record MEDIUMBLOB NOT NULL, ` +
    "syncs BIGINT NOT NULL DEFAULT 0, PRIMARY KEY (participant, name)) ENGINE=InnoDB",
  literal: (text) => `X'${Buffer.from(text).toString("hex")}'`,
  insertIfAbsent: (into) => `INSERT IGNORE ${into}`,
  isDenied: (error) =>
    errorNumber(error) === ErrorNumber.tableDenied || errorNumber(error) === ErrorNumber.columnDenied,
  isDeadlock: (error) => errorNumber(error) === ErrorNumber.deadlock,
};

/** @param canBatch whether the connection accepts several statements per query */
export function recordSession(session: MariadbSession, canBatch: boolean): RecordSession {
  return {
    async inspect() {
      const { db = null, account, readOnly, engine = null } = (await session.rows(INSPECT))[0] ?? {};
      const grantee = String(account)
        .split(/@(?=[^@]*$)/)
        .map(quoted)
        .join("@");
      return {
        exists: engine !== null,
        problem: problemOf(db, String(readOnly), engine),
        grant: `GRANT SELECT, INSERT, UPDATE, DELETE ON ${quoted(db ?? "")}.${TABLE} TO ${grantee}`,
      };
    },
    rows: (query) => session.rows(query),
    async write(statements) {
      if (canBatch && statements.length > 1) {
        const batch = ["START TRANSACTION", ...statements, "COMMIT AND NO CHAIN NO RELEASE"].join("; ");
        return (await session.query(batch)).rows.slice(1, -1).map(({ affectedRows }) => Number(affectedRows));
      }
      const counts: number[] = [];
      for (const statement of statements) counts.push((await session.query(statement)).affectedRows);
      return counts;
    },
    async read(condition) {
      // The lock prevents a dirty read under READ UNCOMMITTED.
      const [row] = await session.rows(`SELECT record FROM ${TABLE} WHERE ${condition} LOCK IN SHARE MODE`);
      if (row === undefined) return null;
      // InnoDB makes a commit visible before it syncs the log. This update forces a log sync, which makes the record
      // that was just read durable.
      await session.query(`UPDATE ${TABLE} SET syncs = syncs + 1 WHERE ${condition}`);
      return String(row["record"]);
    },
  };
}

function problemOf(database: string | null, readOnly: string, engine: string | null): string | null {
  if (database === null) return "the connection has no default database: name one in the URL or the pool options";
  // Privileged users can write despite read_only, so the server's own check is not enough.
  if (readOnly !== "0" && readOnly !== "OFF") return "the server is read-only: connect to the primary";
  if (engine !== null && engine !== "InnoDB") return `${TABLE} uses ${engine}: run ALTER TABLE ${TABLE} ENGINE=InnoDB`;
  return null;
}

function quoted(name: string): string {
  return `\`${name.replaceAll("`", "``")}\``;
}
