/** Moves a store into a PostgreSQL schema. */
import type { AdminConnection } from "../../backends/postgres/admin/admin-connection.ts";
import type { Loader } from "../../backends/postgres/admin/loader.ts";
import { isPublicByUrl, publicSchemaRefused } from "../../backends/postgres/schema-option.ts";
import { bytesOf } from "../../backends/postgres/store/wire.ts";
import { formatCount, type SavedKey } from "../backup/format.ts";
import { usageError } from "../failure.ts";
import { connectAdmin, connectPostgres } from "../postgres/connect.ts";
import { restorePostgres } from "../postgres/restore.ts";
import type { PostgresTarget } from "../postgres/target.ts";
import type { Display } from "./display.ts";
import { describeCopy, MARKER_KEY, readUnfinishedCopy } from "./marker.ts";
import type { MoveTarget, TargetState, Transfer } from "./target.ts";
import { verifyCopy } from "./verify.ts";

const EMPTY: TargetState = { contents: null, copy: null, quotaBytes: 0, bytesPerKey: 0 };
/** Some requests scan the whole table, or wait for the transaction of a killed run. */
const MIN_TIMEOUT_MS = 60_000;

export function schemaTarget(postgres: PostgresTarget, display: Display): MoveTarget {
  return { inspect: () => inspect(postgres), fill: (transfer) => fill(postgres, transfer, display) };
}

function clientOptions({ options }: PostgresTarget): { readonly timeoutMs: number } {
  return { timeoutMs: Math.max(MIN_TIMEOUT_MS, options.timeoutMs) };
}

async function inspect(postgres: PostgresTarget): Promise<TargetState> {
  const state = await inspectTables(postgres);
  if (state.copy === null || state.copy.isUsed) return state;
  await using q = await connectPostgres(postgres, clientOptions(postgres));
  return { ...state, copy: await readUnfinishedCopy(q.store, true) };
}

/** Uses SQL, because a client would create the schema. */
async function inspectTables(postgres: PostgresTarget): Promise<TargetState> {
  using admin = await connectAdmin(postgres);
  if ((await admin.version()) === 0) {
    await requireCreatable(admin, postgres);
    return EMPTY;
  }
  const { id: s } = admin.schema;
  const [[keys, rows, marker] = []] = await admin.query(
    `SELECT keys, (SELECT count(*) FROM ${s}.inbox), marker.value
     FROM (SELECT count(*) AS keys FROM ${s}.kv) totals
     LEFT JOIN ${s}.kv marker ON marker.key = $1`,
    [Buffer.from(MARKER_KEY)],
  );
  if (keys === "0" && rows === "0") return EMPTY;
  return {
    ...EMPTY,
    contents: keys === "0" ? formatCount(Number(rows), "inbox row") : formatCount(Number(keys)),
    copy: marker ? describeCopy(bytesOf(marker).toString("latin1"), rows !== "0") : null,
  };
}

async function requireCreatable(admin: AdminConnection, { text, options }: PostgresTarget): Promise<void> {
  if (isPublicByUrl(admin.schema, options.schema)) throw usageError(publicSchemaRefused().message);
  const [row] = await admin.query(
    `SELECT quote_ident(current_user),
       coalesce('USAGE, CREATE ON SCHEMA ' || quote_ident(nspname), 'CREATE ON DATABASE ' || quote_ident(current_database()))
     FROM (SELECT) one LEFT JOIN pg_namespace n ON nspname = $1
     WHERE NOT coalesce(has_schema_privilege(n.oid, 'USAGE') AND has_schema_privilege(n.oid, 'CREATE'),
       has_database_privilege(current_database(), 'CREATE'))`,
    [admin.schema.name],
  );
  if (row === undefined) return;
  const [role, privilege] = row;
  throw usageError(
    `the role ${role} cannot create a store in the schema ${admin.schema.id} of ${text}: connect as another role, or run GRANT ${privilege} TO ${role}`,
  );
}

async function fill(postgres: PostgresTarget, transfer: Transfer, display: Display): Promise<number> {
  const { marker } = transfer;
  const options = clientOptions(postgres);
  {
    await using q = await connectPostgres(postgres, options);
    await marker.claim(q.store, transfer.hasCopy, true);
  }
  const backup = await transfer.take();
  const marked = async function* (): AsyncGenerator<SavedKey, void, undefined> {
    let newest = 0;
    for await (const saved of backup.read()) {
      newest = Math.max(newest, saved.modRevision ?? saved.createRevision);
      yield saved;
    }
    // Replaces the marker in the transaction that loads the keys.
    yield { key: MARKER_KEY, value: marker.value, version: 1, createRevision: newest + 1, lease: 0n };
  };

  display.begin("copying");
  const startedAt = performance.now();
  const checkContents = async (loader: Loader): Promise<void> =>
    marker.requireClaimed(await loader.countKeys(), await loader.get(MARKER_KEY));
  // Its warnings are about what happened after a backup, and nothing has.
  await restorePostgres(postgres, backup.metadata, marked, { users: false, checkContents }, () => undefined);

  display.begin("verifying");
  await using q = await connectPostgres(postgres, options);
  const keys = await verifyCopy(q.store, backup, () => performance.now() - startedAt);
  await transfer.finish(backup);
  await marker.remove(q.store);
  return keys;
}
