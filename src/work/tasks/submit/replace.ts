/** The links between a task and the one that replaces it, with `unique.onConflict: "replace"`. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { comparison } from "../../../client/kv/requests.ts";
import type { Compare, KeyValue } from "../../../shared/wire/kv.ts";
import { decodeRecord } from "../format/task/format.ts";
import type { History, UniqueKey } from "../format/task/record.ts";
import { decodeMarker } from "../format/unique-marker.ts";
import { awaitedAfter } from "../legacy/former-holders.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Returns the fields of a holder's successor, and the conditions under which they are right. */
export function planReplacement(
  id: string,
  { key, value, modRevision }: KeyValue,
): { readonly fields: Pick<UniqueKey, "replaces" | "awaits">; readonly compare: readonly Compare[] } {
  const record = decodeRecord(key, value);
  const awaits = record.state === "open" ? awaitedAfter(id, record) : undefined;
  return { fields: { replaces: id, awaits }, compare: [comparison(key, { modRevision })] };
}

/** Returns the task that has taken the key of a cancelled one. */
export async function successorOf(
  { store, keys }: TaskTypeContext,
  id: string,
  { name }: UniqueKey,
  ctx: OperationContext,
): Promise<Pick<History, "replacedBy">> {
  const key = keys.uniqueMarker(name);
  const marker = decodeMarker((await readKeys(store, [key], ctx)).get(key));
  return marker === null || marker.id === id ? {} : { replacedBy: marker.id };
}
