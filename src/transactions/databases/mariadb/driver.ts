/**
 * The subset of the `mysql2` API that is used here, and the classification of server errors. The types are declared
 * locally, so that an application's own pool is accepted and users without `mysql2` do not need its types.
 */

import { isError } from "../../../errors.ts";

/** A pool from `createPool(…)` in `mysql2/promise`. */
export interface MariadbPool {
  getConnection(): Promise<MariadbConnection>;
}

/** A pool from `createPool(…)` in the callback API of `mysql2`. */
export interface MariadbCallbackPool {
  promise(): MariadbPool;
}

/** A pooled connection. */
export interface MariadbConnection {
  /** The connection ID assigned by the server. */
  readonly threadId: number;
  /** The underlying connection, shared by all its promise wrappers. */
  readonly connection?: object;
  query(sql: string, values?: unknown[]): Promise<[unknown, unknown]>;
  release(): void;
  destroy(): void;
}

/** The result of an SQL statement. */
export interface MariadbResult<Row = Record<string, unknown>> {
  /** The returned rows; empty if the statement has no result set. */
  readonly rows: readonly Row[];
  /** Number of affected rows. */
  readonly affectedRows: number;
  /** The `AUTO_INCREMENT` value of the first inserted row, or 0 if there is none. */
  readonly insertId: number | string;
}

/** A query result from the driver: the rows or a status object, followed by the column definitions. */
export type DriverResult = readonly [unknown, unknown];

/**
 * Converts the driver's result. It can still be destructured as `[rows, fields]`, as libraries built on `mysql2`
 * expect.
 */
export function resultOf(pair: DriverResult): MariadbResult {
  const [first, fields] = pair;
  const { affectedRows, insertId } = first as MariadbResult;
  const result = Array.isArray(first)
    ? { rows: first as Record<string, unknown>[], affectedRows: 0, insertId: 0 }
    : { rows: [], affectedRows, insertId };
  return Object.defineProperties(result, {
    0: { value: first },
    1: { value: fields },
    [Symbol.iterator]: { value: () => pair.values() },
  });
}

/** The server error numbers that are handled here. */
export const ErrorNumber = {
  lockWaitTimeout: 1205,
  deadlock: 1213,
  accessDenied: 1045,
  databaseDenied: 1044,
  tableDenied: 1142,
  columnDenied: 1143,
  /** MySQL returns this for `XA RECOVER` if the user lacks the required privilege. */
  managerFailed: 1401,
  /** A warning: changes to non-transactional tables remain. */
  incompleteRollback: 1196,
  unknownXid: 1397,
  wrongState: 1399,
  rolledBack: 1402,
  unknownThread: 1094,
} as const;

/** Returns the server's error number, or null if the error did not come from the server. */
export function errorNumber(error: unknown): number | null {
  if (!isError(error) || !("errno" in error) || !("sqlState" in error)) return null;
  return typeof error.errno === "number" && typeof error.sqlState === "string" ? error.errno : null;
}

/**
 * Errors after which the server closes the session: shutdown (1053), network errors (1152 to 1161), KILL (1927, 3169)
 * and inactivity (4031).
 */
const FATAL_ERRORS: ReadonlySet<number> = new Set([
  1053, 1152, 1153, 1154, 1156, 1158, 1159, 1160, 1161, 1927, 3169, 4031,
]);

/** Returns true if a statement exceeded MariaDB's `max_statement_time` or MySQL's `max_execution_time`. */
export function isStatementTimeout(number: number): boolean {
  return number === 1969 || number === 3024;
}

/** Returns true if the error means that the session is lost. */
export function isConnectionLoss(error: unknown): boolean {
  const number = errorNumber(error);
  return number === null || FATAL_ERRORS.has(number);
}

/** Returns true for a deadlock (1614 if detected at prepare), or a concurrently changed row (1020). */
export function isDeadlock(number: number): boolean {
  return number === ErrorNumber.deadlock || number === 1614 || number === 1020;
}

/** Returns true for those of `isDeadlock`, and for a lock wait timeout (also 1613, and 3572 for MySQL's NOWAIT). */
export function isConflict(number: number): boolean {
  return isDeadlock(number) || number === ErrorNumber.lockWaitTimeout || number === 1613 || number === 3572;
}

/** More rows than expected (21000), bad data (22), a violated constraint (23) or check option (44), and SIGNAL (45). */
const REFUSAL_STATES = /^(?:21000|22|23|44|45)/;
/**
 * Errors of these kinds with another SQLSTATE: too many or no rows for INTO (1172, 1329), bad data (1265, 1300, 1366, 1411,
 * 1525, 3854), constraints (1364, 1369, 1526, 3819), and SIGNAL (1643, 1644).
 */
const REFUSAL_NUMBERS: ReadonlySet<number> = new Set([
  1172, 1329, 1265, 1300, 1366, 1411, 1525, 3854, 1364, 1369, 1526, 3819, 1643, 1644,
]);

/** Returns true for an error of the server that is no conflict, and that neither data nor the application's rules cause. */
export function isFailure(error: unknown): boolean {
  const number = errorNumber(error);
  // After a deadlock, every statement fails with "wrong state".
  if (number === null || isConflict(number) || number === ErrorNumber.wrongState) return false;
  return !REFUSAL_NUMBERS.has(number) && !REFUSAL_STATES.test((error as { readonly sqlState: string }).sqlState);
}
