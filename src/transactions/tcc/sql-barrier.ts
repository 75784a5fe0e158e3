/**
 * An idempotency barrier for services with an SQL database. It inserts a row in the same transaction as the service's
 * own changes. The primary key orders concurrent calls: the second insert waits until the first transaction ends.
 */

import { type Omission, type StoredResult, storedResult } from "../../client/codec/partial-result.ts";
import { hasNote, noteText, splitNote } from "../../client/codec/type-note.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { checkOptions, invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import { type Classes, ClassRegistry, classesOption } from "../../shared/arguments/classes.ts";
import { describe } from "../../shared/arguments/describe.ts";
import * as is from "../../shared/arguments/rules.ts";
import { partiallyCommitted } from "../errors.ts";
import { sha256 } from "../sha256.ts";
import {
  type BarrierResult,
  type CallBarrier,
  cancelledBefore,
  checkRemembered,
  duplicateOf,
  malformedRow,
  parseCallKey,
} from "./barrier.ts";
import { HORIZON, PENDING, STATEMENTS, SWEEP_ROWS } from "./barrier-statements.ts";

/** The result of an SQL statement. */
export interface SqlOutcome {
  /** Number of rows inserted, updated or deleted. */
  readonly affected: number;
  /** The rows that a `SELECT` returned. */
  readonly rows: readonly object[];
}

/** Options of `sqlBarrier`, which connect it to the service's database driver. */
export interface SqlBarrierOptions<Tx> {
  /** The SQL dialect. Use `mariadb` for MySQL too. */
  readonly dialect: "postgres" | "mariadb";
  /** Runs `work` in a transaction: commits when it resolves, rolls back when it rejects. */
  readonly transaction: <T>(work: (tx: Tx) => Promise<T>) => Promise<T>;
  readonly query: (tx: Tx, text: string, values: readonly (string | number | null)[]) => Promise<SqlOutcome>;
  /** Table name, of letters, digits, `_` and `.`; default `quorate_barrier`. */
  readonly table?: string;
  /** Returns the time in Unix milliseconds; default: the system clock. */
  readonly now?: () => number;
  /** Like the client option `classes`, for the results that repeated calls get. */
  readonly classes?: Classes;
}

/** An idempotency barrier stored in an SQL table. */
export interface SqlBarrier<Tx> extends CallBarrier<Tx> {
  /** The SQL statement that creates the table if it does not exist. */
  readonly createTable: string;
  /**
   * Deletes the rows of the steps whose last recorded call is older than `olderThanMs`, in short transactions, and
   * returns their count. It first records that time in a row of its own, so that an older saga's compensation is refused
   * if it finds no row. Use an age longer than any saga can retry or be stuck.
   */
  sweep(olderThanMs: number): Promise<number>;
}

const OPTIONS: Spec<SqlBarrierOptions<unknown>> = {
  dialect: required(is.oneOf("postgres", "mariadb")),
  transaction: required(is.callback),
  query: required(is.callback),
  table: is.matching(/^[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)?$/, 'a table name of letters, digits and "_"'),
  now: is.callback,
  classes: classesOption,
};

/** One of the deadlocked calls proceeds each time, so only more failing duplicates than this exhaust the attempts. */
const DEADLOCK_ATTEMPTS = 100;

/**
 * Creates an idempotency barrier in a PostgreSQL, MariaDB or MySQL table.
 *
 * On PostgreSQL, a duplicate call waits for the synchronous standby too. The barrier cannot see a cancelled `COMMIT`,
 * because your `transaction` function sends it. Throw there if the client has emitted a `notice` whose `routine` is
 * `SyncRepWaitForLSN`.
 *
 * `sweep()` records how far it has deleted in the row `#horizon`.
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const barrier = sqlBarrier<PoolClient>({
 *   dialect: "postgres",
 *   transaction: (work) => inTransaction(pool, work),
 *   query: async (client, text, values) => {
 *     const { rows, rowCount } = await client.query(text, [...values]);
 *     return { rows, affected: rowCount ?? 0 };
 *   },
 * });
 * await barrier.once(key, (client) => client.query("update stock set …"));
 * ```
 */
export function sqlBarrier<Tx>(options: SqlBarrierOptions<Tx>): SqlBarrier<Tx> {
  const {
    dialect,
    transaction,
    query,
    table = "quorate_barrier",
    now = Date.now,
    classes: given,
  } = checkOptions("sqlBarrier", options, OPTIONS);
  const classes = new ClassRegistry().add(given);
  const statements = STATEMENTS[dialect](table);
  const rowOf = async (tx: Tx, branch: string, operation: string): Promise<Row | null> => {
    const [row] = (await query(tx, statements.select, [branch, operation])).rows;
    if (row === undefined) return null;
    const [cause, result] = decodeRow(row, "cause", "result");
    return { cause, result };
  };
  const change = async (tx: Tx, text: string, values: readonly (string | number | null)[]): Promise<number> => {
    const { affected } = await query(tx, text, values);
    if (/^\d+$/.test(String(affected))) return Number(affected);
    throw invalidArgument(
      `sqlBarrier: query() returned affected: ${describe(affected)}: return the number of changed rows`,
    );
  };
  const horizonRow = [HORIZON.branch, HORIZON.operation];
  const raiseHorizon = async (time: number): Promise<void> => {
    // The padding makes the texts compare like the numbers.
    const text = String(Math.max(0, time)).padStart(16, "0");
    // In one transaction, concurrent sweeps would deadlock on MariaDB, where a duplicate insert takes a shared lock.
    await transaction((tx) => change(tx, statements.insert, [...horizonRow, HORIZON.operation, HORIZON.at]));
    await transaction((tx) => change(tx, statements.raise, [text, ...horizonRow, text]));
  };
  const readHorizon = async (tx: Tx): Promise<number> => {
    const [row] = (await query(tx, statements.peek, horizonRow)).rows;
    const text = row === undefined ? PENDING : decodeRow(row, "cause", "result")[1];
    return text === PENDING ? 0 : Number(text);
  };
  return {
    createTable: statements.create,
    async sweep(olderThanMs) {
      olderThanMs = is.duration(olderThanMs, "barrier.sweep", "olderThanMs");
      const before = Math.floor(now() - olderThanMs);
      await raiseHorizon(before);
      let deleted = 0;
      for (let from: string | undefined = ""; from !== undefined;) {
        const bounds: (string | number)[] = [from, before, before];
        const { rows } = await transaction((tx) => query(tx, statements.expired, bounds));
        const found = rows.map((row) => decodeRow(row, "branch", "operation"));
        // The last branch of a full page may have more rows, so it starts the next page.
        from = found[SWEEP_ROWS - 1]?.[0];
        const keys = found.filter(([branch]) => branch !== from);
        if (keys.length === 0) break;
        deleted += await transaction((tx) => change(tx, statements.delete(keys.length), [before, ...keys.flat()]));
      }
      return deleted;
    },
    async once<T>(key: string, work: (tx: Tx) => Promise<T> | T): Promise<BarrierResult<T>> {
      is.callback(work, "barrier.once", "work");
      const parts = await parseCallKey(is.text(key, "barrier.once", "key"));
      const { operation, undoes, refusedAfter } = parts;
      const branch = dialect === "mariadb" ? await asciiBranch(parts.branch) : parts.branch;
      const at = Math.floor(now());
      let hasWorked = false;
      const runOnce = async (tx: Tx): Promise<BarrierResult<T>> => {
        const refuseIfUndone = async (): Promise<void> => {
          if (refusedAfter === null) return;
          if ((await query(tx, statements.peek, [branch, refusedAfter])).rows.length > 0) throw cancelledBefore(parts);
        };
        const insert = async (rowOperation: string): Promise<boolean> =>
          (await change(tx, statements.insert, [branch, rowOperation, operation, at])) === 1;
        // A cancel or compensation first inserts the row of the operation that it undoes, so that a concurrent try and
        // cancel serialize on that row.
        const isEmpty = undoes !== null && (await insert(undoes));
        // A cancel and a confirm exclude each other through the confirm's row.
        if (operation === "cancel" && !isEmpty && !(await insert("confirm"))) {
          if ((await rowOf(tx, branch, "confirm"))?.cause === "confirm") return { did: "empty" };
        }
        const isFirst = await insert(operation);
        if (isEmpty && isFirst && parts.startedAt !== null) checkRemembered(parts, await readHorizon(tx));
        if (isEmpty) return { did: "empty" };
        if (!isFirst) {
          const own = await rowOf(tx, branch, operation);
          if (own === null) throw malformedRow(key, own);
          if (own.cause !== operation) throw cancelledBefore(parts);
          await refuseIfUndone();
          const origin = undoes === null ? null : await rowOf(tx, branch, undoes);
          if (origin?.cause === operation) return { did: "empty" };
          if (own.result === PENDING) {
            throw partiallyCommitted(
              `an unfinished attempt at ${key} has left its row in ${table}, so the work ran COMMIT or DDL, or the table is not transactional`,
            );
          }
          return duplicateOf(key, decodeResult(own.result), classes);
        }
        hasWorked = true;
        const result = await work(tx);
        const text = encodeResult(storedResult(result, `sqlBarrier ${table}: the result`, { classes }));
        // Run the update even if there is no result to store. If the row is gone, `work` caught an error that had
        // rolled back the transaction.
        if (
          (await change(tx, statements.update, [text === undefined ? null : asciiJson(text), branch, operation])) !== 1
        ) {
          throw partiallyCommitted(
            `${key} was rolled back while its work was running, so later statements may have committed`,
          );
        }
        // The sweep of an earlier release may have left a compensation's row alone, which would make the next one a
        // duplicate. Reading it before the work would fix the work's snapshot before it has taken its locks.
        await refuseIfUndone();
        return { did: "done", result };
      };
      for (let attempt = 1; ; attempt++) {
        try {
          return await transaction(async (tx) => {
            const outcome = await runOnce(tx);
            if (outcome.did !== "done" && statements.awaitStandbys !== undefined) {
              await query(tx, statements.awaitStandbys, [branch]);
            }
            return outcome;
          });
        } catch (error) {
          // When a call rolls back, InnoDB deadlocks the duplicates that were waiting to insert the same row.
          if (hasWorked || attempt === DEADLOCK_ATTEMPTS || !isDeadlock(error)) throw error;
        }
      }
    },
  };
}

/** Recognizes MySQL's error 1213. Query builders wrap the driver's error, and keep it as the cause or quote its text. */
function isDeadlock(error: unknown): boolean {
  return [error, (error as Error | undefined)?.cause].some(
    (each) => (each as { errno?: unknown } | undefined)?.errno === 1213 || messageOf(each).includes("Deadlock found"),
  );
}

/**
 * Encodes a result as JSON. One that is not whole starts with a space, which `JSON.stringify` never writes, and describes
 * the omission in an additional field.
 */
function encodeResult({ value, types = [], notStored }: StoredResult): string | undefined {
  if (notStored === undefined) return value === undefined ? undefined : JSON.stringify(value) + noteText(types);
  const kept = { ...(value as object | null), $notStored: { ...notStored, isNull: value === null } };
  return ` ${JSON.stringify(kept)}${noteText(types)}`;
}

function decodeResult(text: string | null): StoredResult {
  if (text === null) return { value: undefined };
  const types = hasNote(text) ? splitNote(text)[1] : undefined;
  if (!text.startsWith(" ")) return { value: JSON.parse(text), types };
  const { $notStored, ...kept } = JSON.parse(text) as { $notStored: Omission & { isNull: boolean } };
  return { value: $notStored.isNull ? null : kept, types, notStored: $notStored };
}

interface Row {
  /** The operation that inserted the row: either the row's own operation, or the one that undoes it. */
  readonly cause: string;
  /** The work's result as JSON, `PENDING` until there is one, or null if the work returned undefined. */
  readonly result: string | null;
}

/**
 * Decodes a row in any format that a driver can be configured with: objects, arrays, objects nested by table, or raw
 * bytes.
 */
function decodeRow(row: object, first: string, second: string): [string, string | null] {
  const columns: unknown[] =
    first in row && second in row ? [Reflect.get(row, first), Reflect.get(row, second)] : Object.values(row);
  if (columns.length === 1 && typeof columns[0] === "object" && columns[0] !== null)
    return decodeRow(columns[0], first, second);
  const [one, two] = columns.map((value) => (value instanceof Uint8Array ? new TextDecoder().decode(value) : value));
  if (typeof one === "string" && (typeof two === "string" || two === null)) return [one, two];
  throw invalidArgument(`sqlBarrier: query() returned the row ${describe(row)}: return the driver's rows unchanged`);
}

/**
 * Returns an ASCII form of the branch. MariaDB's column turns other characters into "?" and ignores trailing spaces,
 * which would merge different keys.
 */
async function asciiBranch(branch: string): Promise<string> {
  return /\P{ASCII}| $/u.test(branch) ? `#${await sha256(new TextEncoder().encode(branch))}` : branch;
}

/** Escapes JSON text to ASCII, which every connection character set supports. */
function asciiJson(json: string): string {
  return json.replace(/[\u0080-\uffff]/g, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
