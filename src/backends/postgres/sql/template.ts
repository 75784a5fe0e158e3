/** Fills in the placeholders of the `.sql` files, which are written as `@name@`. */
import { assert } from "../../../errors.ts";
import { KEY_PATTERNS } from "../../../work/storage/key-patterns.ts";
import { readSql } from "./files.ts";
import { SCHEMA_VERSION } from "./migrations.ts";
import type { Schema } from "./schema.ts";

/**
 * Function settings that force index scans and nested loops. The statistics of a queue are always out of date, so the
 * planner would choose sequential scans for tables that were empty a moment ago.
 */
const PINNED_PLANS = `SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
  SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_material = off
  SET enable_memoize = off SET jit = off`;

/** Begins a procedure that takes the write lock, after which it needs a new snapshot for each statement. */
const USE_READ_COMMITTED = `IF current_setting('transaction_isolation') <> 'read committed' THEN
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END IF`;

/** @param path relative to this folder */
export function renderSql(path: string, { id, channel, writeLock }: Schema): string {
  const values: Readonly<Record<string, string | number | bigint>> = {
    // It may contain quotes, so in a string it needs dollar quoting.
    schema: id,
    version: SCHEMA_VERSION,
    channel,
    write_lock: writeLock,
    compaction_lock: writeLock + 1n,
    shared_write_lock: writeLock + 4n,
    pinned_plans: PINNED_PLANS,
    use_read_committed: USE_READ_COMMITTED,
    finished_task_key: KEY_PATTERNS.finishedTask,
  };
  return readSql(path).replaceAll(/@(\w+)@/g, (placeholder, name: string) => {
    const value = values[name];
    assert(value !== undefined, `${path} has the unknown placeholder ${placeholder}`);
    return String(value);
  });
}
