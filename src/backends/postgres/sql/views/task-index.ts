/**
 * The index by which `inspect_tasks` finds an ID. It is a hash index, because that accepts an ID of any length, does not
 * depend on a collation library, and cannot be chosen for a full scan. The view is correct without it.
 */
import type { Schema } from "../schema.ts";

export const TASK_INDEX = "kv_task_id_idx";
/** A client builds the index only within these limits. */
export const MAX_KEYS = 250_000;
export const MAX_TABLE_BYTES: number = 256 << 20;

/** The position of the `//` in a key under `task/`. */
export const NAME_END = "position('//'::bytea IN substr(key, 6)) + 5";
/** Holds for each task's record. The planner has no statistics for it, so it always expects few rows. */
export const IS_INDEXED: string = `substr(key, 1, 5) = 'task/' AND substr(key, ${NAME_END}, 4) = '//t/'`;

/** Returns the part of the statement that follows `CREATE INDEX`. */
export function taskIndexDefinition({ id: s }: Schema): string {
  return `${TASK_INDEX} ON ${s}.kv USING hash (${s}.task_id_of_key(key)) WHERE ${IS_INDEXED}`;
}

/** Returns a query that has a row if the index is usable. */
export function findTaskIndex({ id: s }: Schema): string {
  return `SELECT FROM pg_index WHERE indexrelid = to_regclass($name$${s}.${TASK_INDEX}$name$) AND indisvalid`;
}

export function missingTaskIndex({ id }: Schema): string {
  return (
    `the schema ${id} is too large to index during its upgrade, so inspect_tasks scans all tasks to find an ID: ` +
    "run quorate migrate --endpoints as its owner, which builds the index without blocking writers"
  );
}
