/** Decides whether a failed task may take its unique key again; see `../../format/unique-marker.ts`. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { comparison, getOp } from "../../../../client/kv/requests.ts";
import type { Compare } from "../../../../shared/wire/kv.ts";
import { retryRefused } from "../../format/ambiguity.ts";
import { decodeMarker, holdsKey } from "../../format/unique-marker.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { uniqueLookups } from "../../store/unique-lookups.ts";
import type { FailedTask } from "./failed-task.ts";

/**
 * Returns the conditions under which the key stays free, or null if the task has changed.
 * @throws QuorateError `FAILED_PRECONDITION` if the key has been replaced since the failure, or another task holds it
 */
export async function retakeKey(
  typeContext: TaskTypeContext,
  { id, history: { unique }, stored: { recordKv } }: FailedTask,
  ctx: OperationContext,
): Promise<readonly Compare[] | null> {
  if (unique === undefined) return [];
  const { store, keys, state } = typeContext;
  const [markerKey, permit] = [keys.uniqueMarker(unique.name), keys.retryPermit(unique.name, unique.messageId)];
  const found = await (state.uniqueLookups ??= uniqueLookups(typeContext)).read({ markerKey, id: undefined }, ctx);
  // After the marker, because a concurrent retry of this task takes the key too.
  const own = await readKeys(store, [getOp(recordKv.key, { keysOnly: true }), permit], ctx);
  if (own.get(recordKv.key)?.modRevision !== recordKv.modRevision) return null;
  if (!own.has(permit)) {
    throw retryRefused(
      id,
      (say) =>
        `a later submission of its unique key has replaced it. Submit it again if it is still wanted, or use ${say.remedy({ action: "remove", id })}`,
    );
  }
  const marker = decodeMarker(found.get(markerKey));
  if (marker !== null && holdsKey(typeContext, marker, found))
    throw retryRefused(id, () => `the task ${marker.id} holds its unique key. Retry it when that task has ended`);
  return [
    comparison(markerKey, { modRevision: found.get(markerKey)?.modRevision ?? 0 }),
    comparison(permit, { modRevision: own.get(permit)?.modRevision ?? 0 }),
  ];
}
