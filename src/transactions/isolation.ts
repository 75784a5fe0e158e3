/** Isolation levels of SQL databases. */
import { checkOptions, type Spec } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";

/** An SQL isolation level. It applies within one database. */
export type IsolationLevel = "read uncommitted" | "read committed" | "repeatable read" | "serializable";

/**
 * Options of `tx.on(database, …)`. Pass them to `postgres()`, `mariadb()` or `mysql()` to set that database's defaults.
 */
export interface DatabaseOptions {
  /**
   * The isolation level of the transaction in this database. Defaults to the level that the connection is configured
   * with.
   */
  readonly isolation?: IsolationLevel | undefined;
}

export const DATABASE_OPTIONS: Spec<DatabaseOptions> = {
  isolation: is.oneOf("read uncommitted", "read committed", "repeatable read", "serializable"),
};

/**
 * Returns the validated isolation level, which is safe to put into SQL text.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function isolationOf(call: string, options: DatabaseOptions | undefined): IsolationLevel | undefined {
  return checkOptions(call, options, DATABASE_OPTIONS).isolation;
}
