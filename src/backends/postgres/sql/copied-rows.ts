/** Finds and repairs rows that were copied into existing tables, as by a data-only restore or logical replication. */
import { hasPrimaryKeys, installedVersions } from "./empty-tables.ts";
import { SCHEMA_VERSION } from "./migrations.ts";
import type { Schema } from "./schema.ts";

/** Returns a query that has a row if the store needs `adoptRows`. It reads at most a few rows of each table. */
export function findCopiedRows(schema: Schema): string {
  const { id: s } = schema;
  return `SELECT versions FROM (${installedVersions(schema)}) installed
  WHERE EXISTS (SELECT FROM ${s}.meta) AND ${hasPrimaryKeys(schema)} AND (
    (SELECT count(*) > 1 OR max(version) <> versions[1] AND max(version) <= ${SCHEMA_VERSION} FROM ${s}.meta)
    -- The log was left out, or its first row conflicted with that of the target.
    OR coalesce((SELECT revision = 1 AND (SELECT key FROM ${s}.kv ORDER BY key LIMIT 1) IS NOT NULL
      FROM ${s}.log ORDER BY revision DESC LIMIT 1), true)
    -- A restore after TRUNCATE. VACUUM FULL changes the file too, but then the row is older than the file.
    OR (SELECT bool_and(s.file <> pg_relation_filepath(c.oid) AND age(s.xmin) BETWEEN 0 AND age(c.xmin))
      FROM ${s}.server_start s JOIN pg_class c ON c.oid = s.tableoid WHERE c.relfilenode <> c.oid))`;
}

/**
 * Returns one statement, which needs the write lock and only a client's privileges. It leaves one row in `meta`, whose
 * empty `history` makes `recover` start a new history above every copied revision. So it need not choose among the rows.
 */
export function adoptRows(schema: Schema): string {
  const { id: s } = schema;
  return `WITH found AS (${findCopiedRows(schema)}),
replaced AS (DELETE FROM ${s}.meta WHERE EXISTS (SELECT FROM found)),
unrecovered AS (DELETE FROM ${s}.server_start WHERE EXISTS (SELECT FROM found)),
logged AS (INSERT INTO ${s}.log (revision, written, event_count, prefix, events)
  SELECT 1 + greatest((SELECT max(revision) FROM ${s}.log), (SELECT max(mod_revision) FROM ${s}.kv), (SELECT max(compacted) FROM ${s}.meta)),
    -- "recover" uses the age of the copy.
    coalesce((SELECT written FROM ${s}.log ORDER BY revision DESC LIMIT 1), now()), 0, '', ''
  FROM found RETURNING revision)
INSERT INTO ${s}.meta (version, oldest_client, cluster_id, history, compacted)
SELECT versions[1], versions[2], 0, '', revision FROM found, logged`;
}
