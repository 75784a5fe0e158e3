/**
 * As much of the package `pg` as is used, so that a program's own pool fits and none who has no `pg` needs its types; and
 * what its errors mean.
 */

import { isError } from "../../../../errors.ts";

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

/** The result of an SQL statement. */
export interface PostgresResult<Row = Record<string, unknown>> {
  readonly rows: readonly Row[];
  /** Number of rows returned or changed; null for commands without a row count. */
  readonly rowCount: number | null;
  /** The command name, such as `INSERT`. */
  readonly command: string;
}

/** Five characters of what the server says; null: it is no answer of the server. */
export function sqlState(error: unknown): string | null {
  if (!isError(error) || !("code" in error) || !("severity" in error)) return null;
  return typeof error.code === "string" && /^[0-9A-Z]{5}$/.test(error.code) ? error.code : null;
}

/** Connection exceptions (class 08, from a proxy or a foreign server) and statement_completion_unknown. */
export function isOutcomeUnknown(state: string): boolean {
  return state.startsWith("08") || state === "40003";
}

/** SQLSTATEs (PostgreSQL, appendix A) that matter here. */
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

/** Serialization failure, deadlock, and lock timeout. */
export function isConflict(state: string): boolean {
  return state === "40001" || state === SqlState.deadlock || state === "55P03";
}

/** Who may not come in (class 28). */
export function isAuthFailure(state: string): boolean {
  return state.startsWith("28");
}
