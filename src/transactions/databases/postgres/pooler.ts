/**
 * Support for connection poolers such as PgBouncer. In transaction mode, a client has a server connection only while it
 * is in a transaction. docs/internals/database-sessions.md lists the consequences.
 */

import type { QuorateError } from "../../../errors.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { settingsError, unauthenticated } from "../errors.ts";
import { type PostgresClient, SqlState, sqlState } from "./driver.ts";

/** The members of a `pg.Client` that are used here. A pool wrapper or the native client may lack them. */
interface DriverClient extends Omit<PostgresClient, "query"> {
  readonly processID?: unknown;
  readonly connection?: {
    parse(message: { readonly text: string }): void;
    bind(message: object): void;
    execute(message: object): void;
  };
  query(query: { readonly text: string; readonly queryMode: "extended" }): Promise<unknown>;
}

/** Returns true if no pooler is between the client and the backend. A pooler reports a fake process ID at login. */
export function isDirect(client: PostgresClient, backendPid: number): boolean {
  return (client as Omit<DriverClient, "query">).processID === backendPid;
}

export function canBatch(client: PostgresClient): boolean {
  return typeof (client as Omit<DriverClient, "query">).connection?.parse === "function";
}

/**
 * Rolls back the open transaction and runs `statement`, without letting a pooler take the server connection in between.
 * COMMIT PREPARED is refused in a text with several statements, so this sends both in the extended protocol, before one Sync.
 */
export function afterRollback(client: PostgresClient, statement: string): Promise<unknown> {
  const driver = client as unknown as Required<DriverClient>;
  driver.connection.parse({ text: "ROLLBACK" });
  driver.connection.bind({});
  driver.connection.execute({});
  return driver.query({ text: statement, queryMode: "extended" });
}

/**
 * Warns that a pooler's pool may be full. A pooler queues requests without notifying the client, so a timeout is the
 * only symptom.
 */
export function warnOfFullPool(participant: string): void {
  warnOnce(
    `${participant}: a call that finishes transactions timed out behind a connection pooler. If clients that wait for ` +
      "locks fill the pooler's pool, prepared transactions cannot finish: raise its pool_size, or connect directly",
    "QUORATE_POOLER",
  );
}

/**
 * Translates a PgBouncer error, or returns null if it is not recognized. PgBouncer reports all its own errors as
 * protocol violations, so only the message distinguishes them.
 */
export function translatePoolerError(description: string, error: unknown): QuorateError | null {
  if (sqlState(error) !== SqlState.protocolViolation) return null;
  const { message } = error as Error;
  if (/statement pooling/.test(message)) {
    const advice = `the connection pooler is in statement mode, which allows no transactions: set its pool_mode to transaction or session`;
    return settingsError(description, advice, error);
  }
  if (/unsupported startup parameter/.test(message)) {
    const advice = `the connection pooler refused the login (${message}): remove that option from the pool, and set it with ALTER ROLE … SET`;
    return settingsError(description, advice, error);
  }
  return /authentication failed/.test(message) ? unauthenticated(description, error) : null;
}
