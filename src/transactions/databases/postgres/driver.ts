/**
 * The subset of the `pg` API that is used here, and the classification of its errors. The types are declared locally,
 * so that an application's own pool is accepted and users without `pg` do not need its types.
 */

import { isError } from "../../../errors.ts";

/** A pool from `new pg.Pool(…)`. Add an `error` listener, or a lost server connection crashes the process. */
export interface PostgresPool {
  connect(): Promise<PostgresClient>;
}

/** A pooled connection. */
export interface PostgresClient {
  query(text: string, values?: unknown[]): Promise<unknown>;
  release(destroy?: boolean): void;
  on(event: "error", listener: (error: Error) => void): unknown;
  removeListener(event: "error", listener: (error: Error) => void): unknown;
}

/** The events of a `pg.Client` that carry the server's warnings. */
export interface NoticeSource {
  on(event: "notice", listener: (notice: { readonly routine?: string }) => void): unknown;
  removeListener(event: "notice", listener: (notice: { readonly routine?: string }) => void): unknown;
}

/** The result of an SQL statement. */
export interface PostgresResult<Row = Record<string, unknown>> {
  readonly rows: readonly Row[];
  /** Number of rows returned or changed; null for commands without a row count. */
  readonly rowCount: number | null;
  /** The command name, such as `INSERT`. */
  readonly command: string;
}

/** Returns the five-character SQLSTATE code, or null if the error did not come from the server. */
export function sqlState(error: unknown): string | null {
  if (!isError(error) || !("code" in error) || !("severity" in error)) return null;
  return typeof error.code === "string" && /^[0-9A-Z]{5}$/.test(error.code) ? error.code : null;
}

/**
 * Returns true if a statement's outcome is unknown after this error: connection exceptions (class 08, from a proxy or a
 * foreign server) and statement_completion_unknown.
 */
export function isOutcomeUnknown(state: string): boolean {
  return state.startsWith("08") || state === "40003";
}

/** The SQLSTATE codes that are handled here (PostgreSQL manual, appendix A). */
export const SqlState = {
  duplicateObject: "42710",
  undefinedObject: "42704",
  insufficientPrivilege: "42501",
  notInPrerequisiteState: "55000",
  outOfMemory: "53200",
  inFailedTransaction: "25P02",
  deadlock: "40P01",
  queryCanceled: "57014",
  activeTransaction: "25001",
  protocolViolation: "08P01",
} as const;

/** Returns true for a deadlock or a serialization failure. */
export function isDeadlock(state: string): boolean {
  return state === "40001" || state === SqlState.deadlock;
}

/** Returns true for a serialization failure, a deadlock or a lock timeout. */
export function isConflict(state: string): boolean {
  return isDeadlock(state) || state === "55P03";
}

/** Returns true for an authentication failure (class 28). */
export function isAuthFailure(state: string): boolean {
  return state.startsWith("28");
}

/**
 * The classes of errors that data or the application's own code causes: more rows than expected (21), bad data (22), a
 * violated constraint (23) or check option (44), and an exception in a function (38, P0).
 */
const REFUSALS = /^(?:21|22|23|44|38|P0)/;
/**
 * The server's functions that report RAISE, which can have any SQLSTATE, and a violated row security policy, which has
 * that of a missing privilege. Unlike messages, their names are not translated.
 */
const REFUSING_ROUTINES: ReadonlySet<unknown> = new Set(["exec_stmt_raise", "ExecWithCheckOptions"]);

/** Returns true for an error of the server that is no conflict, and that neither data nor the application's rules cause. */
export function isFailure(error: unknown): boolean {
  const state = sqlState(error);
  if (state === null || isConflict(state) || REFUSALS.test(state)) return false;
  return !REFUSING_ROUTINES.has((error as { readonly routine?: unknown }).routine);
}
