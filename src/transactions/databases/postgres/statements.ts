/** The SQL that is sent to PostgreSQL. Callers must validate the names that go into it. */
import type { IsolationLevel } from "../../isolation.ts";
import type { TransactionName } from "../../participant.ts";
import { HELD_MS } from "../held-sessions.ts";
import { headOf, type Statement, statementsOf } from "../sql-tokens.ts";

const PREFIX = "quorate";

/**
 * Returns the global ID of a prepared branch. It must be unique per server, and several databases of one server may
 * join the same transaction, so it includes the participant. PostgreSQL allows 199 bytes; this uses at most 129.
 */
export function globalId(transaction: TransactionName, participant: string): string {
  return `${PREFIX}:${transaction}:${participant}`;
}

/**
 * Returns the transaction name in a global ID, or null if the ID belongs to another participant or transaction manager.
 */
export function transactionOf(gid: string, participant: string): TransactionName | null {
  const [prefix, transaction, owner, more] = gid.split(":");
  return prefix === PREFIX && owner === participant && more === undefined ? (transaction ?? null) : null;
}

/** An SQL condition: commits on this server can wait for synchronous standbys. */
export const HAS_STANDBYS = "current_setting('synchronous_standby_names') <> '' AND NOT pg_is_in_recovery()";

const HIDES_WARNINGS = "current_setting('client_min_messages') = 'error'";

/** Makes the server report it if the current transaction's wait for a standby is cancelled. */
export const SHOW_WARNINGS: string = `SELECT set_config('client_min_messages', 'warning', true) WHERE ${HIDES_WARNINGS}`;

/**
 * Selects the backend's identity and settings. Every column is text, so the application's type parsers and DateStyle do
 * not matter.
 */
const BACKEND = `SELECT pg_backend_pid()::text AS pid, to_json(statement_timestamp()) #>> '{}' AS "startedAt",
  current_setting('max_prepared_transactions') AS slots,
  current_setting('server_version') AS version, current_setting('server_version_num') AS "versionNumber",
  extract(epoch FROM current_setting('lock_timeout')::interval)::text AS "lockSeconds",
  (${HAS_STANDBYS})::text AS "hasStandbys", (${HIDES_WARNINGS})::text AS "hidesWarnings",
  EXISTS (SELECT FROM pg_foreign_table)::text AS "hasForeignTables"`;

/**
 * Returns SQL that identifies the backend process, and then begins the branch with timeouts that the server enforces
 * even if this process is frozen. The first query runs in its own transaction, because it would otherwise fix the
 * branch's snapshot and isolation level. Both are sent in one message, so they run in the same process even behind a
 * pooler, and have the same start time.
 */
export function beginStatement(timeoutMs: number, isolation?: IsolationLevel): string {
  const ms = timeoutSetting(timeoutMs);
  return [
    `BEGIN ISOLATION LEVEL REPEATABLE READ; ${BACKEND}; ROLLBACK`,
    isolation === undefined ? "BEGIN" : `BEGIN ISOLATION LEVEL ${isolation}`,
    `SET LOCAL statement_timeout = ${ms}`,
    `SET LOCAL idle_in_transaction_session_timeout = ${ms}`,
  ].join("; ");
}

/**
 * Adds a lock timeout to a statement. `statement_timeout` does not cover the deferred constraints that PREPARE and
 * COMMIT check, but `lock_timeout` does.
 */
export function withLockTimeout(statement: string, timeoutMs: number): string {
  return `SET LOCAL lock_timeout = ${timeoutSetting(timeoutMs)}; ${statement}`;
}

/** An empty transaction, which keeps a pooler from lending the server connection to another client. */
export const PIN: readonly string[] = ["BEGIN", `SET LOCAL idle_in_transaction_session_timeout = ${HELD_MS}`];

/** Converts a duration to the value of a timeout setting, in which 0 means no limit. */
export function timeoutSetting(ms: number): number {
  return Number.isFinite(ms) ? Math.max(1, Math.ceil(ms)) : 0;
}

const LOCKED = "SELECT FROM pg_locks l JOIN pg_class c ON c.oid = l.relation WHERE l.pid = pg_backend_pid()";

/**
 * What a branch has done so far:
 *
 * - `foreign write`: it wrote to a foreign table, which assigns no transaction ID
 * - `write`: it changed or locked local rows
 * - `unpreparable read`: it ran on a standby, or read foreign or temporary tables
 * - `read`: none of these. It may still have queued a notification, which no query reveals.
 */
export type Activity = "foreign write" | "write" | "unpreparable read" | "read";

export const ACTIVITY: string = `SELECT CASE
  WHEN EXISTS (${LOCKED} AND c.relkind = 'f' AND l.mode = 'RowExclusiveLock') THEN 'foreign write'
  WHEN pg_current_xact_id_if_assigned() IS NOT NULL THEN 'write'
  WHEN pg_is_in_recovery() OR EXISTS (${LOCKED} AND (c.relkind = 'f' OR c.relpersistence = 't')) THEN 'unpreparable read'
  ELSE 'read' END AS activity`;

/** Lists all prepared transactions in the current database. */
export const PREPARED = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";

/** Returns a query that has a row if the branch is prepared. */
export function isPrepared(transaction: TransactionName, participant: string): string {
  return `${PREPARED} AND gid = '${globalId(transaction, participant)}'`;
}

export const IS_STANDBY = "SELECT 1 WHERE pg_is_in_recovery()";

/** Selects the server's ID of the current transaction, which is null if it has written nothing. */
export const TRANSACTION_ID = 'SELECT pg_current_xact_id_if_assigned()::text AS "transactionId"';

/** Returns a row if a transaction ID is known not to have committed. After a failover the ID may be in the future. */
export const IS_UNCOMMITTED = `SELECT 1 WHERE CASE WHEN $1::xid8 >= pg_snapshot_xmax(pg_current_snapshot()) THEN true
  ELSE pg_xact_status($1::xid8) <> 'committed' END`;

const CONTROL =
  /^(?:begin|start transaction|commit|end|abort|prepare transaction(?! as | \()|rollback(?! (?:work |transaction )?to )) /;
const ROUTINE = /^create (?:or replace )?(?:function|procedure) /;

/**
 * Returns true if any statement in the text would begin or end a transaction. The server itself refuses a COMMIT in a
 * procedure or a DO block.
 * @param backslashEscapes true if `standard_conforming_strings` is off
 */
export function isControl(text: string, backslashEscapes = false): boolean {
  let inBody = false;
  for (const statement of statementsOf(text, { dialect: "postgres", backslashEscapes })) {
    const head = headOf(statement);
    if (inBody && head === "end ") inBody = false;
    else if (CONTROL.test(head)) return true;
    else if (ROUTINE.test(head)) inBody = opensBody(statement);
  }
  return false;
}

/** Whether the text only sets the transaction's characteristics, which a subtransaction cannot do. */
export function isSetTransaction(text: string): boolean {
  const statements = statementsOf(text, { dialect: "postgres", backslashEscapes: false });
  return statements.every((statement) => headOf(statement).startsWith("set transaction "));
}

/** Whether a routine has a BEGIN ATOMIC body that continues after the first semicolon. */
function opensBody(statement: Statement): boolean {
  let depth = 0;
  for (const [at, { word }] of statement.entries()) {
    depth += Number(word === "(") - Number(word === ")");
    if (depth === 0 && word === "begin" && statement[at + 1]?.word === "atomic")
      return statement[at + 2]?.word !== "end";
  }
  return false;
}

/** Whether the text has one of these keywords or names outside comments and literals. */
export function mentions(text: string, ...words: readonly string[]): boolean {
  const lower = text.toLowerCase();
  if (!words.some((word) => lower.includes(word))) return false;
  const statements = statementsOf(text, { dialect: "postgres", backslashEscapes: false });
  return statements.some((statement) => statement.some(({ word }) => words.includes(word)));
}
