/** Calls the inbox's SQL functions on the user's connection. Parameters and results are text, which every driver leaves as it is. */
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { permissionDenied } from "../../../drivers/errors.ts";
import { firstValueOf, type SqlClient, sqlStateIn } from "../sql-client.ts";

const MAX_BATCH_BYTES = 4_000_000;
const MAX_BATCH_CALLS = 5_000;

export interface Caller {
  /** Names the public method in errors. */
  readonly what: string;
  readonly client: SqlClient;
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

export function callOnce(caller: Caller, name: string, values: string[]): Promise<unknown> {
  const call = `${caller.schema}.${name}(${placeholders(values)})`;
  return select(caller, `SELECT coalesce(to_json(${call})::text, 'null')`, values);
}

/** Calls a function for each entry of `batch` in order, in one statement. `shared` are its first arguments. */
export async function callEach(caller: Caller, name: string, shared: string[], batch: Batch): Promise<unknown[]> {
  const [first = []] = batch;
  if (batch.length === 1) return [await callOnce(caller, name, [...shared, ...first])];
  const call = `${caller.schema}.${name}(${placeholders(shared)}, ${first.map((_, at) => `item->>${at}`).join(", ")})`;
  const items = `jsonb_array_elements($${shared.length + 1}::text::jsonb) WITH ORDINALITY AS items (item, n)`;
  const text = `SELECT json_agg(${call} ORDER BY n)::text FROM ${items}`;
  return (await select(caller, text, [...shared, JSON.stringify(batch)])) as unknown[];
}

function placeholders(values: readonly string[]): string {
  return values.map((_, at) => `$${at + 1}`).join(", ");
}

async function select({ what, client, schema }: Caller, text: string, values: string[]): Promise<unknown> {
  let result: unknown;
  try {
    result = await client.query(text, values);
  } catch (error) {
    throw explain(what, schema, error);
  }
  const json = firstValueOf(result);
  if (typeof json === "string") return JSON.parse(json);
  throw invalidArgument(`${what}: client.query() returned no rows: make it resolve to { rows }, or to the rows`);
}

/** Other errors stay as they are, so that the application can recognize those after which it repeats a transaction. */
function explain(what: string, schema: string, error: unknown): unknown {
  const state = sqlStateIn(error);
  if (state === "3F000" || state === "42883") return otherDatabase(what, schema, error);
  if (state !== "42501") return error;
  const remedy = "grant it USAGE, INSERT on inbox, and SELECT on inbox, kv and server_start";
  return permissionDenied(`${what}: the connection's role may not use the schema ${schema}: ${remedy}`, error);
}

export function otherDatabase(what: string, schema: string, cause?: unknown): QuorateError {
  const problem = `is not to the database in which this client uses the schema ${schema}`;
  return unusable(what, problem, "connect both to the same database", cause);
}

export function unusable(what: string, problem: string, remedy: string, cause?: unknown): QuorateError {
  const message = `${what}: the connection ${problem}: ${remedy}`;
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause });
}
