/**
 * Finds a branch's server process from another connection.
 *
 * A process ID alone does not identify a branch: a pooler lends the process to other clients as soon as the transaction
 * ends, and IDs are reused. So the process is matched together with the start time of the branch's transaction.
 */

/** The server process that runs a branch. */
export interface BackendProcess {
  readonly pid: number;
  /** When the branch's transaction began, by the server's clock, to the microsecond. */
  readonly startedAt: string;
  /**
   * Whether the process belongs to this connection alone. False if the connection goes, or may go, through a pooler.
   */
  readonly isDedicated: boolean;
  /**
   * Whether the session must keep its server connection from PREPARE until the outcome, by opening an empty transaction
   * (`PIN`), so that a pooler cannot lend the connection to another client.
   */
  readonly needsPin: boolean;
  /** The session's own `lock_timeout`; infinite if it has none. */
  readonly lockTimeoutMs: number;
  readonly hasForeignTables: boolean;
  /** Whether the server has synchronous standbys. */
  readonly hasStandbys: boolean;
}

/**
 * The SQL clause that matches the process while it runs the branch. With `track_activities` off, the server reports no
 * transaction start time. A dedicated process is then matched if it started before the branch.
 */
const RUNS_BRANCH = `FROM pg_stat_activity WHERE pid = $1 AND (xact_start = $2::timestamptz
  OR $3::boolean AND state = 'disabled' AND backend_start <= $2::timestamptz)`;

/** A query that returns a row while the branch is neither prepared nor ended. */
export const IS_RUNNING: string = `SELECT 1 ${RUNS_BRANCH}`;

/**
 * A query that terminates the backend if it still runs the branch. The check and the signal are not atomic, so use it
 * only while no other client can be assigned the process.
 */
export const TERMINATE: string = `SELECT pg_terminate_backend(pid) ${RUNS_BRANCH}`;

/** Returns the query parameters for {@link IS_RUNNING} and {@link TERMINATE}. */
export function identityOf({ pid, startedAt, isDedicated }: BackendProcess): readonly unknown[] {
  return [pid, startedAt, isDedicated];
}
