/**
 * Postpones the index of task IDs until after the migration. A comment on its function records that it is pending, so that
 * an index which an administrator has dropped stays dropped.
 */
import type { Schema } from "../schema.ts";
import { findTaskIndex, MAX_KEYS, MAX_TABLE_BYTES, TASK_INDEX, taskIndexDefinition } from "./task-index.ts";

const PENDING = `${TASK_INDEX} is pending`;
/** Within both limits, the build takes about as long as a large write, even if every byte is escaped. */
const TINY = { tableBytes: 128 << 10, keyBytes: 32 << 10 } as const;

/** Returns the statement that builds the index at once if that is quick. It needs the write lock. */
export function taskIndexIfTiny(schema: Schema): string {
  const { id: s } = schema;
  return `
DO $$ BEGIN
  IF pg_relation_size($name$${s}.kv$name$) <= ${TINY.tableBytes} THEN
    BEGIN
      IF (SELECT coalesce(sum(length(key)), 0) FROM ${s}.kv) <= ${TINY.keyBytes} THEN
        LOCK ${s}.kv IN SHARE MODE NOWAIT;
        CREATE INDEX ${taskIndexDefinition(schema)};
        RETURN;
      END IF;
    EXCEPTION WHEN lock_not_available THEN
    END;
  END IF;
  COMMENT ON FUNCTION ${s}.task_id_of_key IS '${PENDING}';
  RAISE WARNING USING MESSAGE = $name$${pendingIndex(schema, "a transaction cannot build it without blocking writers")}$name$,
    HINT = $name$Or run this outside a transaction: ${createIndex(schema)}; ${clearPending(schema)};$name$;
END $$;
`;
}

export function pendingIndex({ id }: Schema, reason: string): string {
  return (
    `the schema ${id} has no index of task IDs yet (${reason}), so inspect_tasks scans all tasks to find an ID: ` +
    "run quorate migrate --endpoints as its owner, which builds the index without blocking writers"
  );
}

export function createIndex(schema: Schema): string {
  return `CREATE INDEX CONCURRENTLY ${taskIndexDefinition(schema)}`;
}

export function clearPending({ id: s }: Schema): string {
  return `COMMENT ON FUNCTION ${s}.task_id_of_key IS NULL`;
}

/** Returns a query that has a row if the index is pending. */
export function findPending({ id: s }: Schema): string {
  return `SELECT FROM pg_description WHERE objoid = to_regproc($name$${s}.task_id_of_key$name$)
    AND classoid = 'pg_proc'::regclass AND description = '${PENDING}'`;
}

/** Returns a query for the fields of `IndexState`. It takes no lock on `kv`, and sees the builds of all roles. */
export function indexState(schema: Schema): string {
  const { id: s } = schema;
  return `SELECT EXISTS (${findPending(schema)}), EXISTS (${findTaskIndex(schema)}),
    to_regclass($name$${s}.${TASK_INDEX}$name$) IS NOT NULL, pg_has_role(relowner, 'USAGE'),
    builder.pid, (pg_blocking_pids(builder.pid))[1]
  FROM pg_class kv LEFT JOIN LATERAL (SELECT pid FROM pg_locks
    WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND pid <> pg_backend_pid()
      AND (relation = kv.oid AND pid IN (SELECT pid FROM pg_stat_progress_create_index)
        OR locktype = 'advisory' AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = ${schema.indexLock})
    LIMIT 1) builder ON true
  WHERE kv.oid = $name$${s}.kv$name$::regclass`;
}

/** Returns a query that has a row if only `quorate migrate` builds the index. */
export function findLargeTable({ id: s }: Schema): string {
  return `SELECT WHERE pg_relation_size($name$${s}.kv$name$) > ${MAX_TABLE_BYTES} OR EXISTS (SELECT FROM ${s}.kv OFFSET ${MAX_KEYS})`;
}
