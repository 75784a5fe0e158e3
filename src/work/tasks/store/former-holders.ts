/** Finds the former holders of unique keys that have not ended; see `../format/unique-marker.ts`. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { decodeRecord, isRecordOf } from "../format/task/format.ts";
import { decodeFormerHolder, type FormerHolder, forgetHolders } from "../format/unique-marker.ts";
import { commit } from "./stored-task.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** A key seldom has more than one entry. */
export const HOLDERS_PER_READ = 32;

export interface UnfinishedHolder extends FormerHolder {
  readonly hasSteps: boolean;
}

/**
 * Returns the unfinished tasks of these entries, and deletes the other entries, which are damaged or whose task a legacy
 * process has ended. That needs no condition, because a task that has ended never has the same message ID again.
 * @param entries at most `HOLDERS_PER_READ`
 */
export async function unfinishedHolders(
  typeContext: TaskTypeContext,
  entries: readonly KeyValue[],
  ctx: OperationContext,
): Promise<readonly UnfinishedHolder[]> {
  const { store, keys } = typeContext;
  const holders = entries.map(decodeFormerHolder);
  const reads = holders.flatMap((holder) => (holder === null ? [] : [keys.record(holder.id)]));
  const records = reads.length === 0 ? undefined : await readKeys(store, reads, ctx);
  const unfinished = holders.map((holder): UnfinishedHolder | null => {
    const kv = holder === null ? undefined : records?.get(keys.record(holder.id));
    if (holder === null || kv === undefined || !isRecordOf(kv.value, holder.messageId)) return null;
    const record = decodeRecord(kv.key, kv.value);
    return { ...holder, hasSteps: record.state === "open" && record.hasSteps };
  });
  const stale = entries.filter((_, at) => unfinished[at] === null);
  if (stale.length > 0) await commit(typeContext, [forgetHolders(stale)], ctx);
  return unfinished.filter((holder) => holder !== null);
}
