/** Creates or upgrades the schema on first use. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { adoptRows, findCopiedRows } from "../sql/copied-rows.ts";
import { incompleteSchema, initializeEmptyTables } from "../sql/empty-tables.ts";
import { REQUIRED_VERSION, SCHEMA_VERSION } from "../sql/migrations.ts";
import type { Schema } from "../sql/schema.ts";
import { upgradeStatement } from "../sql/upgrade.ts";
import { migrationRemedy } from "./denials.ts";
import { sqlStateOf } from "./errors.ts";
import type { Connection } from "./pg.ts";
import { probe } from "./probe.ts";

const LOCK_NOT_AVAILABLE = "55P03";
/** A table, routine or type exists, or a routine with another result or of another kind. */
const NAME_TAKEN = /^42(P07|723|710|P13|809)$/;
/** Lets writers run between two attempts at a required upgrade. */
const RETRY_MS = 1_000;
const MAX_OPTIONAL_MS = 10_000;
const DRAWBACKS: Readonly<Record<number, string>> = {
  4: "lacks the function inspect_task_key",
  5: "notifies every client of every task",
  6: "has slower conditional writes",
  7: "has slower concurrent writes, and applies tx.submit with unique or debounce in the order of the calls, not of the commits",
};

export interface Connecting {
  readonly clock: Clock;
  readonly ctx: OperationContext;
  /** Sets the cause that a connect timeout reports. */
  readonly note: (cause: Error | undefined) => void;
}

/**
 * Brings the schema to this client's version, or at least to `REQUIRED_VERSION`. Concurrent callers wait for the first.
 * @throws QuorateError `PERMISSION_DENIED`, or `FAILED_PRECONDITION` if the schema belongs to another program, is incomplete or is too new
 */
export async function ensureSchema(connection: Connection, schema: Schema, connecting: Connecting): Promise<void> {
  let version = await adoptCopiedRows(connection, schema, connecting.note);
  try {
    version ??= await withWriteLock(connection, schema, () => initialize(connection, schema));
    if (version < REQUIRED_VERSION) version = await upgradeRequired(connection, schema, version, connecting);
  } catch (error) {
    throw explain(error, schema, version ?? 0);
  }
  if (version < SCHEMA_VERSION) await upgradeOptional(connection, schema, connecting);
}

/** Creates the schema, or upgrades one on which this client cannot run. Returns its version. */
async function upgradeRequired(
  connection: Connection,
  schema: Schema,
  from: number,
  { ctx, note }: Connecting,
): Promise<number> {
  const problem = `the ${from > 0 ? "upgrade" : "creation"} of the schema ${schema.id}${from > 0 ? ` to version ${SCHEMA_VERSION}` : ""} has not finished`;
  note(new Error(`${problem} (look in pg_locks for a transaction that blocks it)`));
  for (;;) {
    try {
      await upgrade(connection, schema, 0);
      note(undefined);
      return SCHEMA_VERSION;
    } catch (error) {
      if (sqlStateOf(error) === LOCK_NOT_AVAILABLE) {
        await ctx.sleep(RETRY_MS);
        continue;
      }
      note(undefined);
      // A client of an earlier release, with another role, may have been first.
      const version = (await versionOf(connection, schema).catch(() => null)) ?? 0;
      if (version < REQUIRED_VERSION) throw error;
      return version;
    }
  }
}

/** Warns if the server refuses the upgrade, or it needs more than half of the time that is left to connect. */
async function upgradeOptional(connection: Connection, schema: Schema, { clock, ctx }: Connecting): Promise<void> {
  try {
    await upgrade(connection, schema, Math.min(MAX_OPTIONAL_MS, 1 + Math.floor(ctx.remainingMs / 2)));
  } catch (error) {
    const version = await versionOf(connection, schema).catch(() => {
      throw error;
    });
    if (version !== null && version >= SCHEMA_VERSION) return;
    const drawback = DRAWBACKS[version ?? 0] ?? "has slower views";
    const problem = `the schema ${schema.id} stays at version ${version}, which works but ${drawback} (${(error as Error).message})`;
    const remedy = "run quorate migrate as its owner, while no long transaction uses the views";
    logOf(clock).warnOnce(`${problem}: ${remedy}`, "QUORATE_POSTGRES");
  }
}

/**
 * Uses one round trip, so that writers never wait for a busy or paused client.
 * @param timeoutMs 0 for none
 */
async function upgrade(connection: Connection, schema: Schema, timeoutMs: number): Promise<void> {
  try {
    await connection.query(`BEGIN ISOLATION LEVEL READ COMMITTED;
      SET LOCAL statement_timeout = ${timeoutMs}; SET LOCAL lock_timeout = 0; ${upgradeStatement(schema)} COMMIT`);
  } catch (error) {
    await connection.query("ROLLBACK").catch(() => undefined);
    throw error;
  }
}

/** Makes a store of any rows that were copied into the schema's tables. Returns the same as `versionOf`. */
export async function adoptCopiedRows(
  connection: Connection,
  schema: Schema,
  note?: Connecting["note"],
): Promise<number | null> {
  const version = await versionOf(connection, schema);
  if (version === null || version <= 0 || (await probe(connection, findCopiedRows(schema))).length === 0)
    return version;
  note?.(new Error(`the rows that were copied into the schema ${schema.id} are still being read`));
  await withWriteLock(connection, schema, () => connection.query(adoptRows(schema)));
  note?.(undefined);
  return await versionOf(connection, schema);
}

async function withWriteLock<T>(connection: Connection, schema: Schema, work: () => Promise<T>): Promise<T> {
  await connection.query("BEGIN ISOLATION LEVEL READ COMMITTED");
  try {
    // The application's timeouts are not meant for this. A paused client must not keep the others waiting.
    await connection.query(
      "SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = '30s'",
    );
    await connection.query("SELECT pg_advisory_xact_lock($1)", [schema.writeLock]);
    const result = await work();
    await connection.query("COMMIT");
    return result;
  } catch (error) {
    await connection.query("ROLLBACK").catch(() => undefined);
    throw error;
  }
}

/** Returns the version of a schema whose `meta` was empty. */
async function initialize(connection: Connection, schema: Schema): Promise<number> {
  await connection.query(initializeEmptyTables(schema));
  const version = await versionOf(connection, schema);
  if (version !== null) return version;
  throw new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, incompleteSchema(schema));
}

/** Returns the schema's version: 0 if it has no tables of Quorate, -1 if it does not exist, and null if `meta` is empty. */
export async function versionOf(connection: Connection, schema: Schema): Promise<number | null> {
  const [found] = await connection.query(
    `SELECT (SELECT count(*) FROM pg_class WHERE relnamespace = n.oid AND relname IN ('meta', 'server_start'))
     FROM pg_namespace n WHERE nspname = $1`,
    [schema.name],
  );
  if (found === undefined) return -1;
  if (found[0] !== "2") return 0;
  const [[version, oldestClient] = []] = await connection.query(
    `SELECT version, oldest_client FROM ${schema.id}.meta ORDER BY version DESC`,
  );
  if (Number(oldestClient) > SCHEMA_VERSION) {
    const problem = `the schema ${schema.id} has version ${version}, but this client knows only version ${SCHEMA_VERSION}`;
    throw new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, `${problem}: upgrade quorate`);
  }
  return version === undefined ? null : Number(version);
}

function explain(error: unknown, { id }: Schema, version: number): unknown {
  const state = sqlStateOf(error);
  const action =
    version > 0 ? `upgrade the schema ${id} from version ${version} to ${SCHEMA_VERSION}` : `create the schema ${id}`;
  const problem = `cannot ${action}: ${(error as Error).message}`;
  if (state === "42501") {
    const remedy = `${migrationRemedy(error, version > 0)}, or have an administrator run the output of \`quorate migrate --print\``;
    return new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, `${problem}; ${remedy}`, {
      cause: error,
    });
  }
  if (!NAME_TAKEN.test(state ?? "")) return error;
  const message = `${problem}; give Quorate a schema of its own with the option \`schema\``;
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause: error });
}
