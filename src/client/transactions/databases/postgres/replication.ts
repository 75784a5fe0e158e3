/**
 * Confirms that synchronous standbys have a change.
 *
 * If the wait for a standby is cancelled, PostgreSQL reports success with a warning. The change is then visible, but a
 * failover can lose it. The same holds after the waiting backend is terminated or the primary restarts, so a read alone
 * confirms nothing. Standbys receive the WAL in order, so a later commit confirms everything that it has read.
 */

import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { warnOnce } from "../../../../shared/arguments/warning.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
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

/**
 * A backend that waits for a standby does not notice that its client has left. With this lock only one waits, and the
 * others time out, so retries cannot use up the server's connections. The keys spell "quor" and "sync".
 * A session whose commits do not wait needs no lock.
 */
const LOCK =
  "SELECT pg_advisory_xact_lock(1903521650, 1937337955) WHERE current_setting('synchronous_commit') NOT IN ('local', 'off')";

/** A commit waits only if it has written WAL. This write needs no table, and logical decoding reports no change. */
const WRITE = "SELECT lo_unlink(lo_create(0))";

/**
 * Returns the rows of a query once the synchronous standbys have what it saw. The query and the write are in one
 * transaction, so they reach the same server even behind a pooler. After a failure the session must be destroyed.
 * @param settings statements that run first in that transaction
 */
export async function readReplicated(
  session: Queryable,
  query: string,
  ctx: OperationContext,
  settings: readonly string[] = [],
): Promise<PostgresResult["rows"]> {
  const [read, standbys] = await session.results(`${query}; SELECT 1 WHERE ${HAS_STANDBYS}`);
  const { rows } = read as PostgresResult;
  if (standbys?.rows.length === 0) return rows;
  const before = [
    "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE",
    `SET LOCAL statement_timeout = ${timeoutSetting(ctx.remainingMs)}`,
    "SET LOCAL lock_timeout = 0",
    SHOW_WARNINGS,
    ...settings,
    LOCK,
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
