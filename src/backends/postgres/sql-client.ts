/** The application's own connection, whose driver may shape results and errors in its own way. */
import { messageOf } from "../../client/context/error-message.ts";

/** One connection with an open transaction, such as a `pg.Client` or the result of `pool.connect()`. */
export interface SqlClient {
  /** Runs a statement with the parameters `$1`, `$2` and so on. Resolves to `{ rows }`, or to the rows. */
  query(text: string, values: string[]): PromiseLike<unknown>;
}

/** Holds the `pg` client under an adapter. */
export const DRIVER: unique symbol = Symbol("driver");

/** Returns the object whose events show the end of a transaction, and the loss of the connection. */
export function driverOf(client: SqlClient): object {
  return (client as { readonly [DRIVER]?: object })[DRIVER] ?? client;
}

/** Understands `pg`'s result and a plain array of rows. Returns undefined for any other. */
export function firstValueOf(result: unknown): unknown {
  const rows: unknown = Array.isArray(result) ? result : (Object(result) as { readonly rows?: unknown }).rows;
  return Array.isArray(rows) ? Object.values(Object(rows[0]) as object)[0] : undefined;
}

/** Returns the SQLSTATE of an error from the user's driver. Drizzle wraps errors, and Prisma quotes the code. */
export function sqlStateIn(error: unknown, depth = 0): string | undefined {
  if (typeof error !== "object" || error === null || depth > 4) return undefined;
  const { code, cause } = error as { readonly code?: unknown; readonly cause?: unknown };
  const quoted = /Code: `(\w{5})`/.exec(messageOf(error))?.[1];
  return quoted ?? sqlStateIn(cause, depth + 1) ?? (typeof code === "string" ? code : undefined);
}

/** Whether Prisma, `postgres.js` or Kysely has refused a statement that came after the end of its transaction. */
export function isTransactionClosed(error: unknown): boolean {
  const state = sqlStateIn(error);
  return state === "P2028" || state === "UNSAFE_TRANSACTION" || messageOf(error).startsWith("Transaction is already ");
}

/** Whether an error from the user's driver reports a lost connection. `pg` gives two such errors no code. */
export function isConnectionLost(error: unknown): boolean {
  if (
    /^(08...|57P0.|25P0[34]|ECONNRESET|EPIPE|ETIMEDOUT|CONNECTION_(?:CLOSED|DESTROYED|ENDED))$/.test(
      sqlStateIn(error) ?? "",
    )
  )
    return true;
  const { cause } = Object(error) as { readonly cause?: unknown };
  return [error, cause].some((each) => /terminated unexpectedly|encountered a connection error/.test(messageOf(each)));
}
