/**
 * Tells a restore which keys of queues and tasks have state in their versions or revisions, which a backup's keys and values
 * alone do not restore. It imports no code, so that the backup commands stay small. See docs/internals/backup.md.
 */
import type { ByteString, KeyValue } from "../shared/wire/kv.ts";

type SavedKey = Pick<KeyValue, "key" | "value">;

/** Whether the key's version counts the attempts of a message. */
export function countsAttempts({ key, value }: SavedKey): boolean {
  return value === "" && /^(queue|task)\/.+\/\/a\//s.test(key);
}

/** Returns the key of the task record that a debounce marker names, or null for any other key. */
export function debouncedRecordOf({ key, value }: SavedKey): ByteString | null {
  const prefix = /^(task\/.+\/\/)debounce\/[^/]+(?:\/collect)?$/s.exec(key)?.[1];
  // The value is a generated ID as a JSON string, and needs no escaping.
  return prefix === undefined ? null : `${prefix}t/${value.slice(1, -1)}`;
}

/** Returns the prefix of the task type that a key belongs to, or null. */
export function taskTypeOf({ key }: SavedKey): ByteString | null {
  return /^task\/.+?\/\//s.exec(key)?.[0] ?? null;
}

/**
 * Names the list of finished tasks in which this key's revision is the task's position, or returns null. `keepLatest`
 * orders the records of each state, and listings also order the histories of failed and cancelled tasks.
 */
export function finishedListOf({ key, value }: SavedKey): ByteString | null {
  const [, prefix, kind] = /^(task\/.+\/\/(t|n\/failed|n\/cancelled)\/)[^/]+$/s.exec(key) ?? [];
  if (kind !== "t") return prefix ?? null;
  const state = /^\{"state":"(done|failed|cancelled)"/.exec(value)?.[1];
  return state === undefined ? null : `${prefix}${state}`;
}
