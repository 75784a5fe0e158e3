/**
 * Creates the schema, or upgrades one that is in use. Uncommitted routines and new tables block no client, so an upgrade
 * takes the write lock only for its last step.
 */
import { incompleteSchema, initializeEmptyTables } from "./empty-tables.ts";
import { MIGRATIONS, objectsOf, ROUTINE_FILES, routinesAfter, SCHEMA_VERSION, STORE_FILE } from "./migrations.ts";
import { inheritPrivileges } from "./privileges.ts";
import type { Schema } from "./schema.ts";
import { renderSql } from "./template.ts";
import { taskIndexIfTiny } from "./views/pending-index.ts";
import { lockViews, replaceViews } from "./views/views.ts";

/** How long an upgrade waits for a lock on a table. */
const LOCK_TIMEOUT_MS = 300;
/** The version that last changed the views, and added their index. */
const VIEWS_VERSION = 4;

/**
 * Returns one statement that brings the schema from any version to the current one. It is atomic without `BEGIN`, so it also
 * runs inside a migration tool's transaction. Dollar quoting is safe, because a schema's name has no `$`.
 */
export function upgradeStatement(schema: Schema): string {
  const { id: s, name } = schema;
  const hasTables = `EXISTS (SELECT FROM pg_tables WHERE schemaname = $name$${name}$name$ AND tablename = 'server_start')`;
  const migrations = MIGRATIONS.flatMap(({ version, file }) => (file ? before(version, renderSql(file, schema)) : []));
  const privileges = MIGRATIONS.map(({ version, adds }) => {
    const later = routinesAfter(version - 1);
    const earlier = objectsOf("routines").filter((routine) => !later.includes(routine));
    return before(version, inheritPrivileges(schema, earlier, adds));
  });
  return `DO $quorate_migrate$
DECLARE
  installed int;
  timeout text := current_setting('lock_timeout');
BEGIN
-- Concurrent upgrades wait here, where they delay no writer.
PERFORM pg_advisory_xact_lock(${schema.upgradeLock});
IF ${hasTables} THEN SELECT version INTO installed FROM ${s}.meta; END IF;
IF installed IS NULL THEN
  -- There is no writer yet, but other clients create and initialize a schema under the write lock alone.
  PERFORM pg_advisory_xact_lock(${schema.writeLock});
  installed := 0;
  IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = $name$${name}$name$) THEN
    CREATE SCHEMA ${s};
  ELSIF ${hasTables} THEN
    ${initializeEmptyTables(schema)};
    SELECT version INTO installed FROM ${s}.meta;
    IF NOT FOUND THEN RAISE USING MESSAGE = $name$${incompleteSchema(schema)}$name$; END IF;
  END IF;
END IF;
IF installed >= ${SCHEMA_VERSION} THEN RETURN; END IF;
IF installed > 0 AND installed < ${VIEWS_VERSION} THEN ${lockViews(schema)} END IF;

SET LOCAL lock_timeout = ${LOCK_TIMEOUT_MS};
${before(1, renderSql(STORE_FILE, schema))}
${replaceRoutines(schema)}
${migrations.join("\n")}
${before(VIEWS_VERSION, replaceViews(schema))}
${privileges.join("\n")}

PERFORM set_config('lock_timeout', timeout, true);
PERFORM pg_advisory_xact_lock(${schema.writeLock});
SET LOCAL lock_timeout = ${LOCK_TIMEOUT_MS};
${before(VIEWS_VERSION, taskIndexIfTiny(schema))}
UPDATE ${s}.meta SET version = ${SCHEMA_VERSION} WHERE true;
PERFORM set_config('lock_timeout', timeout, true);
END $quorate_migrate$;
`;
}

function execute(sql: string): string {
  return `EXECUTE $quorate_upgrade$\n${sql.trim()}\n$quorate_upgrade$;`;
}

/** Returns a PL/pgSQL statement that runs `sql` if the installed version is lower than `version`. */
function before(version: number, sql: string): string {
  return `IF installed < ${version} THEN ${execute(sql)} END IF;`;
}

/** Returns a PL/pgSQL block. Replacing a routine keeps its owner and its privileges. */
function replaceRoutines(schema: Schema): string {
  const { id: s } = schema;
  const inSchema = `pg_proc WHERE pronamespace = $name$${s}$name$::regnamespace`;
  const lacking = [0, ...MIGRATIONS.map(({ version }) => version - 1)].map(
    (version) => `WHEN installed <= ${version} THEN '{${routinesAfter(version).join(",")}}'`,
  );
  return `DECLARE
  lacking name[] := CASE ${lacking.join("\n    ")}
    ELSE '{}' END;
  -- The application's own routines with one of these names. A replacement would give one a new row.
  others oid[] := ARRAY(SELECT oid FROM ${inSchema} AND proname = ANY (lacking));
  other_rows tid[] := ARRAY(SELECT ctid FROM pg_proc WHERE oid = ANY (others));
  replaced regprocedure;
  -- The manual lets an administrator set this, and a replacement resets it.
  is_definer bool := EXISTS (SELECT FROM ${inSchema} AND proname = 'inspect_task_key' AND prosecdef AND oid <> ALL (others));
BEGIN
${execute(ROUTINE_FILES.map((file) => renderSql(file, schema)).join("\n"))}
SELECT oid INTO replaced FROM pg_proc WHERE oid = ANY (others) AND ctid <> ALL (other_rows);
IF FOUND THEN RAISE duplicate_function USING MESSAGE = format('the routine %s already exists', replaced); END IF;
IF is_definer THEN ALTER FUNCTION ${s}.inspect_task_key(bytea) SECURITY DEFINER; END IF;
END;`;
}
