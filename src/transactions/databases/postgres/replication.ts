/**
 * Confirms that synchronous standbys have a change.
 *
 * If the wait for a standby is cancelled, PostgreSQL reports success with a warning. The change is then visible, but a
 * failover can lose it. The same holds after the waiting backend is terminated or the primary restarts, so a read alone
 * confirms nothing. Standbys receive the WAL in order, so a later commit confirms everything that it has read.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { type PostgresResult, SqlState, sqlState } from "./driver.ts";
import { HAS_STANDBYS, SHOW_WARNINGS, timeoutSetting } from "./statements.ts";

/** The statement has taken effect on the primary, but may be missing on its standbys. */
export class CancelledWait extends QuorateError {
  constructor(description: string) {
    super(
      "UNAVAILABLE",
      GrpcStatus.unavailable,
      `${description}: PostgreSQL's wait for a synchronous standby was cancelled: check pg_stat_replication`,
    );
  }
}

export interface Queryable {
  query(text: string): Promise<PostgresResult>;
  results(text: string): Promise<readonly PostgresResult[]>;
}

/** The keys of the advisory lock, which spell "quor" and "sync". */
const KEYS = "1903521650, 1937337955";
/** A session whose commits do not wait needs no lock. */
const IF_WAITING = "WHERE current_setting('synchronous_commit') NOT IN ('local', 'off')";
const lockWith = (lockFunction: string): string => `SELECT ${lockFunction}(${KEYS}) ${IF_WAITING}`;

/**
 * A backend that waits for a standby does not notice that its client has left, so retries could use up the server's
 * connections. The first read therefore holds a lock during its wait. Later ones queue until that wait ends, and then
 * proceed together. If the standby is down, they time out in the queue.
 *
 * They give up the shared lock at once, so that the next read can take the exclusive one.
 */
const QUEUE = [
  lockWith("pg_try_advisory_xact_lock"),
  "SAVEPOINT queue",
  lockWith("pg_advisory_xact_lock_shared"),
  "ROLLBACK TO queue",
  "RELEASE queue",
];
const MAY_QUEUE = `has_function_privilege('pg_try_advisory_xact_lock(int, int)', 'EXECUTE')
  AND has_function_privilege('pg_advisory_xact_lock_shared(int, int)', 'EXECUTE')`;
/** Replaces `QUEUE` for a user who may not call its functions. Reads then proceed one at a time. */
const LOCK = [lockWith("pg_advisory_xact_lock")];

/** A commit waits only if it has written WAL. This write needs no table, and logical decoding reports no change. */
const WRITE = "SELECT lo_unlink(lo_create(0))";

interface ReadOptions {
  /** Statements that run first in the read's transaction. */
  readonly settings?: readonly string[];
  /** Only for reads whose number cannot grow while the standby is down. */
  readonly skipsQueue?: boolean;
}

/**
 * Returns the rows of a query once the synchronous standbys have what it saw. The query and the write are in one
 * transaction, so they reach the same server even behind a pooler. After a failure the session must be destroyed.
 */
export async function readReplicated(
  session: Queryable,
  query: string,
  ctx: OperationContext,
  { settings = [], skipsQueue = false }: ReadOptions = {},
): Promise<PostgresResult["rows"]> {
  const [read, standbys] = await session.results(
    `${query}; SELECT (${MAY_QUEUE})::text AS "mayQueue" WHERE ${HAS_STANDBYS}`,
  );
  const { rows } = read as PostgresResult;
  if (standbys?.rows.length === 0) return rows;
  const queue = String(standbys?.rows[0]?.["mayQueue"]) === "true" ? QUEUE : LOCK;
  const before = [
    "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE",
    `SET LOCAL statement_timeout = ${timeoutSetting(ctx.remainingMs)}`,
    "SET LOCAL lock_timeout = 0",
    SHOW_WARNINGS,
    ...settings,
    ...(skipsQueue ? [] : queue),
  ];
  try {
    const results = await session.results([...before, query, WRITE, "COMMIT"].join("; "));
    return (results[before.length] as PostgresResult).rows;
  } catch (error) {
    if (sqlState(error) === SqlState.queryCanceled) throw new CancelledWait(ctx.what);
    if (sqlState(error) !== SqlState.insufficientPrivilege) throw error;
    // Failing would keep this user's transactions in doubt forever.
    warnOnce(
      `${ctx.what}: cannot wait for PostgreSQL's synchronous standby (${(error as Error).message}), so a failover ` +
        "can lose a commit: grant EXECUTE on lo_create, lo_unlink and pg_advisory_xact_lock",
      "QUORATE_COMMIT_UNCONFIRMED",
      "privileges to wait for a standby",
    );
    await session.query("ROLLBACK");
    return rows;
  }
}
