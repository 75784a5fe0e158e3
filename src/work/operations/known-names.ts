/** Tells a misspelled name from one that is in use, before a pause or a limit creates it. */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { hasKeys } from "../../client/kv/list-names.ts";
import { namePrefix } from "../../client/kv/names.ts";
import type { Schedules } from "../schedules/schedules.ts";
import { encodeLimitKey } from "../tasks/format/task/keys.ts";
import type { TaskType } from "../tasks/task-type.ts";

/**
 * Whether a task type or queue has stored data, a worker, a schedule or a row in PostgreSQL's inbox.
 * The result is `undefined` if the role may not read its keys, although it may be allowed to make the change.
 */
export async function isKnownName(
  { store, schedules }: { readonly store: Store; readonly schedules: Schedules },
  kind: "task" | "queue",
  name: string,
  call: CallOptions = {},
): Promise<boolean | undefined> {
  // Workers, settings and pauses have keys under the name too.
  const isStored = await hasKeys(store, namePrefix(kind, name), call).catch(undefinedIfDenied);
  if (isStored !== false) return isStored;
  if (kind === "task") {
    const all = await schedules.list(call).catch(undefinedIfDenied);
    if (all?.some(({ task }) => task === name)) return true;
  }
  for await (const row of store.databaseServer?.inboxRows?.(call) ?? [])
    if (row.kind === kind && row.name === name) return true;
  return false;
}

/** Whether the key has an override, a backlog, a slot, or one of the newest tasks. */
export async function isKnownTaskKey(
  type: TaskType<unknown, unknown>,
  key: string,
  call: CallOptions,
): Promise<boolean> {
  const { store, keys } = type.childType.typeContext;
  const limitKey = encodeLimitKey(key);
  for (const prefix of [keys.override(limitKey), keys.keyed(limitKey), keys.slots(limitKey)])
    if (await hasKeys(store, prefix, call)) return true;
  return (await type.page({ ...call, key, limit: 1, order: "newest" })).tasks.length > 0;
}

function undefinedIfDenied(error: unknown): undefined {
  if (!hasCode(error, "PERMISSION_DENIED")) throw error;
}
