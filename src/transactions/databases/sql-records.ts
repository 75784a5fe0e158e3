/**
 * Three-phase commit records in an SQL table, for PostgreSQL, MariaDB and MySQL.
 *
 * Only `ready` creates the table. Applications that use two-phase commit alone never get one, and a recovery process that
 * is pointed at the wrong database fails instead of starting a second, empty set of records.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { isError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { TransactionName, TransactionRecords } from "../participant.ts";
import { inBatches, RecordBatches, type Replacement } from "../record-batches.ts";
import { checkTransactionName, permissionDenied, settingsError } from "./errors.ts";

export const RECORD_TABLE = "quorate_3pc";
/** The size of the reserved pool: one connection for batched writes, and one for reads and deletes. */
export const RECORD_CONNECTIONS = 2;
const DEADLOCK_ATTEMPTS = 5;

export interface TableState {
  readonly exists: boolean;
  /** The reason why records cannot be stored in this database, with the remedy; null if they can. */
  readonly problem: string | null;
  /** The statement that gives the current user access to the table. */
  readonly grant: string;
}

export interface RecordSession {
  inspect(): Promise<TableState>;
  rows(query: string): Promise<readonly Readonly<Record<string, unknown>>[]>;
  /**
   * Commits the statements durably and returns their row counts. No lock is held between round trips, so a paused client
   * cannot block recovery.
   */
  write(statements: readonly string[]): Promise<readonly number[]>;
  /** Reads one record, and returns it only once it is durable. */
  read(condition: string): Promise<string | null>;
}

export interface RecordDialect {
  readonly table: string;
  readonly createTable: string;
  /** Returns an SQL expression for `text` that does not depend on the session's escaping rules. */
  literal(text: string): string;
  /**
   * Builds an INSERT that skips existing keys.
   * @param into the part of the statement from `INTO` onwards
   */
  insertIfAbsent(into: string): string;
  isDenied(driverError: unknown): boolean;
  isDeadlock(driverError: unknown): boolean;
}

/**
 * Runs `use` on a database session from the given pool. Branches may hold every connection of the `shared` pool while
 * they wait for a record, so records have a `reserved` pool.
 * @param transaction given if the call concerns only this transaction, in which case it may run on the session of that
 * transaction's branch
 * @throws QuorateError with the driver's error as its `cause`
 */
export type WithSession = <T>(
  pool: "shared" | "reserved",
  description: string,
  call: CallOptions,
  use: (session: RecordSession) => Promise<T>,
  transaction?: TransactionName,
) => Promise<T>;

export class SqlRecords implements TransactionRecords {
  readonly #errorPrefix: string;
  /** The participant's name as an SQL expression. */
  readonly #participant: string;
  readonly #dialect: RecordDialect;
  readonly #withSession: WithSession;
  readonly #hasOwnSession: (transaction: TransactionName) => boolean;
  readonly #batches = new RecordBatches(nodeClock, 1, (batch, call) => this.#replaceAll(batch, call));
  #isVerified = false;

  /**
   * @param hasOwnSession returns true if a transaction's record is written on its branch's session instead of in a
   * batch
   */
  constructor(
    participant: string,
    dialect: RecordDialect,
    withSession: WithSession,
    hasOwnSession: (transaction: TransactionName) => boolean = () => false,
  ) {
    this.#errorPrefix = `${participant} cannot store three-phase commit records`;
    this.#participant = dialect.literal(participant);
    this.#dialect = dialect;
    this.#withSession = withSession;
    this.#hasOwnSession = hasOwnSession;
  }

  async ready(call: CallOptions): Promise<void> {
    if (this.#isVerified) return;
    using ctx = new OperationContext(nodeClock, call);
    const { table, createTable } = this.#dialect;
    const run = <T>(use: (session: RecordSession) => Promise<T>): Promise<T> =>
      this.#withSession("reserved", `set up ${table}`, ctx.callOptions(), use);
    const { exists, grant } = await run((session) => this.#inspect(session));
    try {
      if (!exists) await run((session) => session.write([createTable]));
    } catch (error) {
      if (!hasCode(error, "DATABASE_REFUSED")) throw error;
      // In PostgreSQL, IF NOT EXISTS fails if another session creates the table at the same time.
      if (!(await run((session) => this.#inspect(session))).exists) {
        throw this.#withRemedy(causeOf(error), `${createTable}; ${grant}`);
      }
    }
    await run((session) => this.#verify(session));
  }

  async read(transaction: TransactionName, call: CallOptions): Promise<string | null> {
    checkTransactionName(transaction);
    return await this.#withSession("reserved", `read the record of ${transaction}`, call, async (session) =>
      (await this.#inspect(session)).exists ? await session.read(this.#keys([transaction])) : null,
    );
  }

  async replace(
    transaction: TransactionName,
    expected: string | null,
    next: string,
    call: CallOptions,
  ): Promise<boolean> {
    checkTransactionName(transaction);
    const replacement = { transaction, expected, next };
    if (!this.#hasOwnSession(transaction)) return await this.#batches.replace(replacement, call);
    return (await this.#replaceAll([replacement], call, transaction))[0] === true;
  }

  async delete(transactions: readonly TransactionName[], call: CallOptions): Promise<void> {
    for (const transaction of transactions) checkTransactionName(transaction);
    using ctx = new OperationContext(nodeClock, call);
    for (const batch of inBatches(transactions)) {
      await this.#write([`DELETE FROM ${this.#dialect.table} WHERE ${this.#keys(batch)}`], ctx.callOptions());
    }
  }

  /**
   * Lists all records. Recovery also calls this on databases that never use three-phase commit, so it must work without
   * the table, privileges or an extra connection.
   */
  async list(call: CallOptions): Promise<ReadonlyMap<TransactionName, string>> {
    const query = `SELECT name, record FROM ${this.#dialect.table} WHERE participant = ${this.#participant}`;
    const isInUse = this.#isVerified;
    const rows = await this.#withSession(isInUse ? "reserved" : "shared", "list records", call, async (session) => {
      try {
        return (await session.inspect()).exists ? await session.rows(query) : [];
      } catch (error) {
        if (isInUse || !this.#dialect.isDenied(error)) throw error;
        return [];
      }
    });
    return new Map(rows.map(({ name, record }) => [String(name), String(record)]));
  }

  async #replaceAll(
    batch: readonly Replacement[],
    call: CallOptions,
    only?: TransactionName,
  ): Promise<readonly boolean[]> {
    const dialect = this.#dialect;
    // Sort the batch so that every process locks rows in the same order, which prevents deadlocks.
    const sorted = batch.toSorted((a, b) => (a.transaction < b.transaction ? -1 : 1));
    const statements = sorted.map(({ transaction, expected, next }) =>
      expected === null
        ? this.#insert(`VALUES (${this.#participant}, '${transaction}', ${dialect.literal(next)})`)
        : `UPDATE ${dialect.table} SET record = ${dialect.literal(next)} ` +
          `WHERE ${this.#keys([transaction])} AND record = ${dialect.literal(expected)}`,
    );
    const counts = await this.#write(statements, call, only);
    return batch.map((replacement) => counts[sorted.indexOf(replacement)] === 1);
  }

  async #write(statements: readonly string[], call: CallOptions, only?: TransactionName): Promise<readonly number[]> {
    using ctx = new OperationContext(nodeClock, call);
    const write = async (session: RecordSession): Promise<readonly number[]> => {
      if (!this.#isVerified) await this.#verify(session);
      return await session.write(statements);
    };
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#withSession("reserved", `write to ${this.#dialect.table}`, ctx.callOptions(), write, only);
      } catch (error) {
        if (attempt < DEADLOCK_ATTEMPTS && this.#dialect.isDeadlock(causeOf(error))) continue;
        // The table may have been dropped, or the server replaced.
        if (hasCode(error, "DATABASE_REFUSED", "UNAVAILABLE")) this.#isVerified = false;
        throw error;
      }
    }
  }

  async #inspect(session: RecordSession): Promise<TableState> {
    const state = await session.inspect();
    if (state.problem !== null) throw settingsError(this.#errorPrefix, state.problem);
    return state;
  }

  /** Checks the table's columns and privileges with statements that change no rows. */
  async #verify(session: RecordSession): Promise<void> {
    const { table } = this.#dialect;
    const { exists, grant } = await this.#inspect(session);
    if (!exists) {
      throw settingsError(
        this.#errorPrefix,
        `there is no table ${table}: use the same database and user as the coordinator`,
      );
    }
    const noRows = `WHERE ${this.#keys([""])} AND 1 = 0`;
    try {
      await session.write([
        this.#insert(`SELECT participant, name, record FROM ${table} ${noRows}`),
        `UPDATE ${table} SET record = record ${noRows}`,
        `DELETE FROM ${table} ${noRows}`,
      ]);
    } catch (error) {
      throw this.#dialect.isDenied(error) ? this.#withRemedy(error, grant) : error;
    }
    this.#isVerified = true;
  }

  #withRemedy(cause: unknown, sql: string): Error {
    const remedy = `ask an administrator to run: ${sql}`;
    return this.#dialect.isDenied(cause)
      ? permissionDenied(this.#errorPrefix, remedy, cause)
      : settingsError(this.#errorPrefix, `${String(cause)}: correct that, or ${remedy}`, cause);
  }

  #insert(rows: string): string {
    return this.#dialect.insertIfAbsent(`INTO ${this.#dialect.table} (participant, name, record) ${rows}`);
  }

  /** @param transactions names that `checkTransactionName` has accepted */
  #keys(transactions: readonly TransactionName[]): string {
    return `participant = ${this.#participant} AND name IN ('${transactions.join("', '")}')`;
  }
}

function causeOf(error: unknown): unknown {
  return isError(error) ? error.cause : undefined;
}
