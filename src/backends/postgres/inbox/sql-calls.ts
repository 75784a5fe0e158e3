/** Calls the inbox's SQL functions on the user's connection. Parameters and results are text, which every driver leaves as it is. */

import { invalidArgument } from "../../../shared/arguments/check.ts";
import { type Binding, type BoundSql, isBound, otherDatabase, unusable } from "../binding.ts";
import { callDenied } from "../connection/denials.ts";
import { FLUSH_DENIED } from "../sql/schema.ts";
import { firstValueOf, sqlStateIn } from "../sql-client.ts";

const MAX_BATCH_BYTES = 4_000_000;
const MAX_BATCH_CALLS = 5_000;
/** Precedes the JSON of a result, so that a query builder does not parse it, or the strings in it. */
const PREFIX = "json:";

export interface Caller {
  /** Names the public method in errors. */
  readonly what: string;
  readonly binding: Binding;
  /** As a quoted identifier. */
  readonly schema: string;
}

/** The arguments of the calls that share a statement. */
export type Batch = readonly (readonly string[])[];

export function* batchesOf(calls: Batch): Generator<Batch, void, undefined> {
  let [from, bytes] = [0, 0];
  for (const [at, values] of calls.entries()) {
    const size = calls.length === 1 ? 0 : Buffer.byteLength(JSON.stringify(values)) + 1;
    if (at > from && (bytes + size >= MAX_BATCH_BYTES || at - from === MAX_BATCH_CALLS)) {
      yield calls.slice(from, at);
      [from, bytes] = [at, 0];
    }
    bytes += size;
  }
  if (from < calls.length) yield calls.slice(from);
}

/** Runs the first statement of the binding, and returns the result of `inbox_transaction` with the server's time. */
export function identify(caller: Caller): Promise<unknown> {
  const bind: BoundSql = (setting, token) => `set_config(${setting}, ${token}, true) <> ''`;
  const time = "jsonb_build_object('nowMs', extract(epoch FROM clock_timestamp()) * 1000)";
  return select(caller, bind, `(${caller.schema}.inbox_transaction()::jsonb || ${time})`, []);
}

function callOnce(caller: Caller, name: string, values: string[]): Promise<unknown> {
  return select(
    caller,
    isBound,
    `coalesce(to_json(${caller.schema}.${name}(${placeholders(values)})), 'null')`,
    values,
  );
}

/** Calls a function for each entry of `batch` in order, in one statement. `shared` are its first arguments. */
export async function callEach(caller: Caller, name: string, shared: string[], batch: Batch): Promise<unknown[]> {
  const [first = []] = batch;
  if (batch.length === 1) return [await callOnce(caller, name, [...shared, ...first])];
  const call = `${caller.schema}.${name}(${placeholders(shared)}, ${first.map((_, at) => `item->>${at}`).join(", ")})`;
  const items = `jsonb_array_elements($${shared.length + 1}::text::jsonb) WITH ORDINALITY AS items (item, n)`;
  const json = `(SELECT json_agg(${call} ORDER BY n) FROM ${items})`;
  return (await select(caller, isBound, json, [...shared, JSON.stringify(batch)])) as unknown[];
}

function placeholders(values: readonly string[]): string {
  return values.map((_, at) => `$${at + 1}`).join(", ");
}

async function select(
  { what, binding, schema }: Caller,
  condition: BoundSql,
  json: string,
  values: string[],
): Promise<unknown> {
  const sql: BoundSql = (...bound) =>
    `SELECT CASE WHEN ${condition(...bound)} THEN '${PREFIX}' || ${json}::text ELSE '' END`;
  if (binding.hasEnded) throw transactionEnded(what);
  let result: unknown;
  try {
    result = await binding.query(what, sql, values);
  } catch (error) {
    throw explain(what, schema, error);
  }
  const text = firstValueOf(result);
  if (text === "") throw transactionEnded(what);
  if (typeof text === "string") return JSON.parse(text.slice(PREFIX.length));
  throw invalidArgument(`${what}: client.query() returned no rows: make it resolve to { rows }, or to the rows`);
}

/** Other errors stay as they are, so that the application can recognize those after which it repeats a transaction. */
function explain(what: string, schema: string, error: unknown): unknown {
  const state = sqlStateIn(error);
  if (state === "3F000" || state === "42883") return otherDatabase(what, schema, error);
  return state === "42501" || state === FLUSH_DENIED ? callDenied(what, "enqueue", schema, error) : error;
}

export function transactionEnded(what: string): Error {
  const remedy = "run BEGIN first, and await the call before COMMIT or ROLLBACK";
  return unusable(what, "is not in a transaction, or it ended during the call", remedy);
}
