/** Seals and unseals a schema, each in one SQL transaction. */
import { setTimeout } from "node:timers/promises";
import type { AdminConnection } from "../../backends/postgres/admin/admin-connection.ts";
import { sqlStateOf } from "../../backends/postgres/connection/errors.ts";
import { isSeal, type Seal } from "../../shared/wire/seal.ts";
import { callError, usageError } from "../failure.ts";
import { connectAdmin } from "../postgres/connect.ts";
import type { PostgresTarget } from "../postgres/target.ts";
import { FIND_BLOCKERS, FIND_DENIAL, READ_SEAL, sealedTables, sealFunction, sealTriggers } from "./postgres-sql.ts";
import { requireSameMove } from "./same-move.ts";

/** Less than the default `deadlock_timeout`, so that this command gives way before a user's transaction is aborted. */
const LOCK_TIMEOUT_MS = 800;
const RETRY_MS = 300;
const WAIT_MS = 60_000;
/** A statement timeout, a lock timeout or a deadlock. */
const BLOCKED = /^(57014|55P03|40P01)$/;

export interface Waiting {
  /** Told which transactions are in the way. */
  readonly report?: (message: string) => void;
  readonly waitMs?: number;
}

/** Returns null if the schema is not sealed, or does not exist. */
export async function readPostgresSeal(target: PostgresTarget): Promise<Seal | null> {
  using admin = await connectAdmin(target);
  return await readSeal(admin);
}

/** Changes nothing. Throws unless the role may create the seal's function and enable its triggers. */
export async function requireSealable(target: PostgresTarget): Promise<void> {
  using admin = await connectAdmin(target);
  const [row] = await admin.query(FIND_DENIAL, [sealedTables(admin.schema, await admin.version())]);
  if (row === undefined) return;
  throw usageError(
    `the role ${row[0]} cannot seal the schema ${admin.schema.id} of ${target.text}: connect as ${row[1]}, which owns its tables and also needs CREATE on the schema`,
  );
}

/** Seals a schema once the transactions that have written to it have ended, or updates the seal of the same move. */
export async function sealPostgres(target: PostgresTarget, seal: Seal, waiting: Waiting = {}): Promise<void> {
  await replaceSeal(target, seal, waiting);
}

/** Returns the seal that it has removed, if any. */
export function unsealPostgres(target: PostgresTarget, waiting: Waiting = {}): Promise<Seal | null> {
  return replaceSeal(target, null, waiting);
}

async function readSeal(admin: AdminConnection): Promise<Seal | null> {
  const [row] = await admin.query(READ_SEAL, [admin.schema.name]);
  if (row === undefined) return null;
  const seal: unknown = JSON.parse(Buffer.from(row[0] ?? "", "hex").toString() || "null");
  if (isSeal(seal)) return seal;
  throw callError(
    `the function ${admin.schema.id}.sealed is not a seal of this version: use the version that wrote it`,
  );
}

async function replaceSeal(target: PostgresTarget, seal: Seal | null, waiting: Waiting): Promise<Seal | null> {
  using admin = await connectAdmin(target);
  const { id } = admin.schema;
  const version = await admin.version();
  if (version === 0) throw usageError(`${target.text} has no Quorate schema ${id}: check the database and the schema`);
  const tables = sealedTables(admin.schema, version);
  const failure = `cannot ${seal === null ? "unseal" : "seal"} the schema ${id} of ${target.text}`;
  const deadline = performance.now() + (waiting.waitMs ?? WAIT_MS);
  for (let reported = ""; ; await setTimeout(RETRY_MS)) {
    try {
      return await tryReplace(admin, tables, seal);
    } catch (error) {
      const state = sqlStateOf((error as Error).cause) ?? "";
      if (state === "42501") throw callError(`${failure}: permission denied; connect as the owner of the schema`);
      if (!BLOCKED.test(state)) throw error;
    }
    await admin.query("ROLLBACK");
    const rows = await admin.query(FIND_BLOCKERS, [tables, seal === null]);
    const blockers = `open transactions${rows.length === 0 ? "" : ` (${rows.flat().join(", ")})`}`;
    if (performance.now() >= deadline)
      throw callError(`${failure}: ${blockers} use it; commit them or roll them back, and run the command again`);
    if (blockers !== reported) waiting.report?.(`waiting for ${blockers} that use the schema ${id}`);
    reported = blockers;
  }
}

async function tryReplace(admin: AdminConnection, tables: readonly string[], seal: Seal | null): Promise<Seal | null> {
  const { schema } = admin;
  const lock = (sql: string): Promise<unknown> =>
    admin.query(`SET LOCAL statement_timeout = ${LOCK_TIMEOUT_MS}; ${sql}; SET LOCAL statement_timeout = 0`);
  await admin.begin("ISOLATION LEVEL READ COMMITTED");
  await lock(`SELECT pg_advisory_xact_lock(${schema.writeLock}), ${schema.id}.commit_durably()`);
  const found = await readSeal(admin);
  if (seal !== null) {
    requireSameMove(`the schema ${schema.id}`, found, seal);
    await admin.query(sealFunction(schema, seal));
    if (found === null) {
      await lock(`LOCK ${tables.join(", ")} IN SHARE ROW EXCLUSIVE MODE`);
      await admin.query(tables.map((table) => sealTriggers(schema, table)).join("\n"));
    }
  } else if (found !== null) await lock(`DROP FUNCTION ${schema.id}.sealed() CASCADE`);
  await admin.query("COMMIT");
  return found;
}
