/** Turns a schema without rows, as `pg_dump --schema-only` or `TRUNCATE` leaves it, into an empty store. */
import type { Schema } from "./schema.ts";

/**
 * Returns one statement, which needs the write lock and only a client's privileges. It does nothing during a restore,
 * which adds each primary key after the table's rows. The empty `history` makes `recover` start a new history, so
 * fencing tokens exceed those of the original.
 */
export function initializeEmptyTables(schema: Schema): string {
  const { id: s } = schema;
  return `WITH found AS (${installedVersions(schema)}
    AND NOT EXISTS (SELECT FROM ${s}.meta) AND NOT EXISTS (SELECT FROM ${s}.log) AND NOT EXISTS (SELECT FROM ${s}.kv)
    AND ${hasPrimaryKeys(schema)}),
unrecovered AS (DELETE FROM ${s}.server_start WHERE EXISTS (SELECT FROM found)),
logged AS (INSERT INTO ${s}.log (revision, event_count, prefix, events) SELECT 1, 0, '', '' FROM found)
INSERT INTO ${s}.meta (version, oldest_client, cluster_id, history, compacted)
SELECT versions[1], versions[2], 0, '', 0 FROM found`;
}

/** Returns a query for the array `versions`: the `version` and `oldest_client` of the schema's functions. */
export function installedVersions({ id: s }: Schema): string {
  return `
  -- The versions before 3 have no function "versions". Version 2 gave "head" a setting.
  SELECT coalesce(
    (SELECT regexp_match(prosrc, '([0-9]+), ([0-9]+)')::int[] FROM pg_proc WHERE pronamespace = $name$${s}$name$::regnamespace AND proname = 'versions'),
    ARRAY[1 + (proconfig IS NOT NULL)::int, 1]) AS versions
  FROM pg_proc WHERE oid = to_regprocedure($name$${s}.head(bigint)$name$)`;
}

/** Returns a condition that is false while a full dump is being restored. */
export function hasPrimaryKeys({ id: s }: Schema): string {
  return `4 = (SELECT count(*) FROM pg_class c JOIN pg_index ON indrelid = c.oid AND indisprimary
      WHERE relnamespace = $name$${s}$name$::regnamespace AND relname IN ('kv', 'lease', 'log', 'server_start'))`;
}

/** The error message for a schema whose `meta` is still empty after `initializeEmptyTables`. */
export function incompleteSchema({ id }: Schema): string {
  return `the schema ${id} is incomplete, because its table meta is empty: wait for a running restore to finish, restore all of its tables, or drop the schema to start with an empty store`;
}
