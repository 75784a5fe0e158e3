/**
 * Binds a call to the transaction and savepoint in which it was made.
 *
 * A call can outlive both, as when another promise of a `Promise.all` rejects, and its connection may then serve another
 * transaction. So its first statement, which is sent before any other work, stores a token in a transaction-local setting.
 * Every later statement acts only if it finds that token.
 */
import { randomUUID } from "node:crypto";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { driverOf, isConnectionLost, isTransactionClosed, type SqlClient, sqlStateIn } from "./sql-client.ts";

/** The SQLSTATE of `failIf`. */
export const FAILED = "22P02";

/** A server process remembers the name of every setting, so the names are reused. */
const freeSettings: string[] = [];
let settingCount = 0;

/** Builds a statement from the placeholders of the setting's name and of the token. */
export type BoundSql = (setting: string, token: string) => string;

/** The condition that a statement runs where the first one did. That may append to the token. */
export const isBound: BoundSql = (setting, token) => `starts_with(current_setting(${setting}, true), ${token})`;

/** Names no object of the schema, because a later transaction's role may not be allowed to. */
export function failIf(condition: string): string {
  return `(CASE WHEN ${condition} THEN 'a Quorate call failed, so this transaction must roll back' END)::int::text`;
}

export class Binding implements Disposable {
  readonly client: SqlClient;
  /** The driver's error, if a statement has found the connection lost. */
  connectionError: unknown;
  readonly #setting = freeSettings.pop() ?? `quorate.call_${settingCount++}`;
  readonly #token = randomUUID();
  readonly #ends: EndCounter;
  #endsBefore: number;
  /** Whether the server has answered the first statement. */
  #isEstablished = false;
  #failing: Promise<boolean> | null = null;
  #users = 1;

  constructor(client: SqlClient) {
    this.client = client;
    this.#ends = endsOn(driverOf(client));
    this.#endsBefore = this.#ends.count;
  }

  /** Whether the driver knows that the transaction has ended. */
  get hasEnded(): boolean {
    return this.#ends.count !== this.#endsBefore;
  }

  /** @throws QuorateError `FAILED_PRECONDITION` instead of sending a statement too late */
  async query(what: string, sql: BoundSql, values: readonly string[]): Promise<unknown> {
    if (this.hasEnded) throw notInTransaction(what);
    const text = sql(`$${values.length + 1}::text`, `$${values.length + 2}::text`);
    try {
      const result = await this.client.query(text, [...values, this.#setting, this.#token]);
      // Statements that were queued before the first may have ended earlier transactions.
      if (!this.#isEstablished) this.#endsBefore = this.#ends.count;
      this.#isEstablished = true;
      return result;
    } catch (error) {
      if (isConnectionLost(error)) this.connectionError = error;
      const state = sqlStateIn(error);
      if (isTransactionClosed(error)) throw notInTransaction(what, error);
      // The server has failed the transaction itself.
      if (/^(\d\w|P0|QR|XX)\w{3}$/.test(state ?? "")) this.#failing ??= Promise.resolve(true);
      throw error;
    }
  }

  /** Keeps the transaction from committing, even if the application catches the call's error. Returns false if it is too late. */
  fail(): Promise<boolean> {
    const sql: BoundSql = (setting, token) =>
      `SELECT ${failIf(this.#isEstablished ? isBound(setting, token) : `${setting} <> ${token}`)}`;
    this.#failing ??= this.query("", sql, []).then(
      () => false,
      (error: unknown) => sqlStateIn(error) === FAILED,
    );
    return this.#failing;
  }

  /** Adds a call of the same transaction, which must dispose of the binding too. */
  share(): this {
    this.#users++;
    return this;
  }

  [Symbol.dispose](): void {
    if (--this.#users === 0) freeSettings.push(this.#setting);
  }
}

export function notInTransaction(what: string, cause?: unknown): QuorateError {
  const remedy =
    "run BEGIN first, on one connection such as pool.connect()'s, and await the call before COMMIT or ROLLBACK";
  return unusable(what, "is not in a transaction", remedy, cause);
}

export function otherDatabase(what: string, schema: string, cause?: unknown): QuorateError {
  const problem = `is not to the database in which this client uses the schema ${schema}`;
  const alternative = what === "tx.guard" ? ", or check the lock's fence yourself" : "";
  return unusable(what, problem, `connect both to the same database${alternative}`, cause);
}

export function unusable(what: string, problem: string, remedy: string, cause?: unknown): QuorateError {
  const message = `${what}: the connection ${problem}: ${remedy}`;
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause });
}

export interface EndCounter {
  count: number;
}

interface PgClient {
  readonly connection?: {
    prependListener?(event: "readyForQuery", listener: (message?: { readonly status?: string }) => void): unknown;
  };
}

const counters = new WeakMap<object, EndCounter>();

/**
 * Counts how often the server has told a `pg` client that it is outside a transaction. No statement is sent after that,
 * because even one that does nothing would take the snapshot of the next transaction.
 */
export function endsOn({ connection }: PgClient): EndCounter {
  if (typeof connection?.prependListener !== "function") return { count: 0 };
  const known = counters.get(connection);
  if (known !== undefined) return known;
  const counter = { count: 0 };
  counters.set(connection, counter);
  connection.prependListener("readyForQuery", (message) => {
    if (message?.status === "I") counter.count++;
  });
  return counter;
}
