/**
 * Read-only views of tasks, locks and workers. They repeat in SQL what the client derives from the keys, and
 * `test/backends/postgres/views.extended.test.ts` compares the two. Their names have a prefix, because the schema may have the
 * application's own `tasks`.
 *
 * Replacing a view waits for its readers, so only an upgrade from a version before 4 does that.
 */
import type { Schema } from "../schema.ts";
import { text, time } from "./fields.ts";
import { tasksView } from "./tasks-view.ts";

function keyStatisticsExist({ id }: Schema): string {
  return `EXISTS (SELECT FROM pg_stats WHERE tablename = 'kv' AND attname = 'key'
  AND schemaname = (SELECT nspname FROM pg_namespace WHERE oid = $name$${id}$name$::regnamespace))`;
}

/** Returns a PL/pgSQL block that takes the locks of `replaceViews`. Waiting for them blocks no writer. */
export function lockViews(schema: Schema): string {
  const { id: s } = schema;
  return `BEGIN
    -- By default, autovacuum gives up its lock after a second.
    SET LOCAL lock_timeout = 1500;
    IF NOT ${keyStatisticsExist(schema)} THEN ALTER TABLE ${s}.kv ALTER key SET STATISTICS 0; END IF;
    -- Other readers of a view queue behind these statements, which change nothing. LOCK would also lock the view's tables.
    SET LOCAL lock_timeout = 200;
    ${["tasks", "locks", "workers"].map((view) => `ALTER VIEW IF EXISTS ${s}.inspect_${view} RESET (check_option);`).join("\n    ")}
  EXCEPTION WHEN insufficient_privilege THEN
    RAISE insufficient_privilege USING MESSAGE = 'permission denied: ' || SQLERRM;
  END;`;
}

export function replaceViews(schema: Schema): string {
  const hasKeyStatistics = keyStatisticsExist(schema);
  return `
DO $$
DECLARE
  timeout text := current_setting('lock_timeout');
  -- Replacing a view resets its options, such as an administrator's security_invoker.
  restore text := (SELECT string_agg(format('ALTER VIEW %s SET (%s);', oid::regclass, setting), '')
    FROM pg_class, unnest(reloptions) setting WHERE relnamespace = $name$${schema.id}$name$::regnamespace
      AND relname IN ('inspect_tasks', 'inspect_locks', 'inspect_workers') AND setting NOT LIKE 'security_barrier%');
BEGIN
-- Other readers of a view would queue behind a long query.
SET LOCAL lock_timeout = 200;
${tasksView(schema)}${locksView(schema)}${workersView(schema)}
-- A join's condition cannot enter a security barrier. Without one, a reader's own operator on store_key could see the
-- planner's sample of all keys. So the barrier stays if there is such a sample, which only a superuser could delete.
IF NOT ${hasKeyStatistics} THEN ALTER TABLE ${schema.id}.kv ALTER key SET STATISTICS 0; END IF;
IF ${hasKeyStatistics} THEN ALTER VIEW ${schema.id}.inspect_tasks SET (security_barrier); END IF;
IF restore IS NOT NULL THEN EXECUTE restore; END IF;
PERFORM set_config('lock_timeout', timeout, true);
END $$;
`;
}

const NEXT_KEY = "w.key || decode('00', 'hex')";
const NEXT_CLAIM_OR_WORKER = `CASE WHEN w.name = '' OR substr(w.path, 1, 2) IN ('c/', 'u/') THEN ${NEXT_KEY}
      WHEN w.path < 'c/' THEN w.prefix || 'c/' WHEN w.path < 'u/' THEN w.prefix || 'u/'
      ELSE substr(w.prefix, 1, length(w.prefix) - 1) || '0' END`;

/**
 * Selects keys `<kind>/<name>//<path>` with one index lookup each, so that neither the plan nor its estimated cost depends
 * on the other keys. A name can start with a slash.
 * @param next the lowest key of interest after the row `w`
 */
function walk(s: string, kinds: readonly string[], next: string): string {
  const start = "length(w.kind) + 2";
  const end = `position('//'::bytea IN substr(o.key, ${start}))`;
  const step = (from: string, lowest: string): string => `SELECT o.*, w.kind,
    substr(o.key, ${start}, greatest(${end} - 1, 0)) AS name,
    substr(o.key, 1, ${end} + ${start}) AS prefix, substr(o.key, ${end} + ${start} + 1) AS path
  FROM ${from}, LATERAL (SELECT key, value, lease, create_revision FROM ${s}.kv
    WHERE key >= ${lowest} ORDER BY key LIMIT 1) o
  WHERE o.key < decode(w.kind || '0', 'escape')`;
  return `(WITH RECURSIVE walked AS (${step(`unnest('{${kinds.join(",")}}'::text[]) w (kind)`, "decode(w.kind || '/', 'escape')")}
  UNION ALL ${step("walked w", next)})
  SELECT * FROM walked WHERE name <> '')`;
}

function locksView({ id: s }: Schema): string {
  return `
CREATE OR REPLACE VIEW ${s}.inspect_locks WITH (security_barrier) AS
SELECT ${s}.inspect_text(name) AS name, mode,
  CASE mode WHEN 'read' THEN count(*) FILTER (WHERE mode = 'write') OVER queue = 0 ELSE row_number() OVER queue = 1 END AS holds,
  ${s}.inspect_text(value) AS label, create_revision AS fence, to_hex(lease) AS session,
  (SELECT l.expires FROM ${s}.lease l WHERE l.id = k.lease) AS expires_at
FROM (SELECT *, CASE WHEN kind = 'lock' THEN 'exclusive' WHEN path LIKE 'write/%' THEN 'write' ELSE 'read' END AS mode
  FROM ${walk(s, ["lock", "rw"], NEXT_KEY)} n) k
WINDOW queue AS (PARTITION BY prefix ORDER BY create_revision);
`;
}

function workersView({ id: s }: Schema): string {
  return `
CREATE OR REPLACE VIEW ${s}.inspect_workers WITH (security_barrier) AS
SELECT k.kind, ${s}.inspect_text(k.name) AS name, to_hex(k.lease) AS session, ${text(s, "fields->'host'")} AS host,
  ${s}.inspect_number(fields->'pid') AS pid, concurrency, least(k.claims, concurrency) AS running,
  ${time(s, "fields->'startedAt'")} AS started_at,
  (SELECT l.expires - make_interval(secs => l.ttl_seconds) FROM ${s}.lease l WHERE l.id = k.lease) AS last_seen_at
-- The value of a claim is the ID of its consumer.
FROM (SELECT *, count(*) FILTER (WHERE path LIKE 'c/%')
    OVER (PARTITION BY prefix, CASE WHEN path LIKE 'c/%' THEN value ELSE substr(path, 3) END) AS claims
  FROM ${walk(s, ["task", "queue"], NEXT_CLAIM_OR_WORKER)} n WHERE lease <> 0 AND substr(path, 1, 2) IN ('u/', 'c/')) k,
  LATERAL ${s}.inspect_fields((SELECT o.value FROM ${s}.kv o WHERE o.key = k.prefix || 'worker/' || substr(k.path, 3))) fields,
  LATERAL coalesce(${s}.inspect_number(fields->'concurrency'), nullif(${s}.inspect_number(${s}.inspect_json(k.value)), 0), 1) concurrency
WHERE k.path LIKE 'u/%' AND (SELECT l.expires > statement_timestamp() FROM ${s}.lease l WHERE l.id = k.lease);
`;
}
