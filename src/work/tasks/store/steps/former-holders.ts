/** Finds the former holders of unique keys that have not ended; see `../../format/unique-marker.ts`. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { isRecordOf } from "../../format/task/format.ts";
import { decodeFormerHolder, type FormerHolder, forgetHolders } from "../../format/unique-marker.ts";
import { commit } from "../stored-task.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { lastRunOps } from "./read-steps.ts";

/** A key seldom has more than one entry. Each takes three reads, and etcd allows 128 operations in a transaction. */
export const HOLDERS_PER_READ = 32;

export interface UnfinishedHolder extends FormerHolder {
  /** Whether it can end only in another run; see `lastRunOps`. */
  readonly needsRun: boolean;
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
  const holders = entries.flatMap((entry) => {
    const holder = decodeFormerHolder(entry);
    return holder === null ? [] : [{ entry, id: holder.id, messageId: holder.messageId }];
  });
  const reads = holders.map(({ id }) => ({ record: getOp(keys.record(id)), work: lastRunOps(keys, id) }));
  const found = reads.length === 0 ? [] : (await readNamed(store, { reads }, ctx)).reads;
  const unfinished = holders.flatMap((holder, at) => {
    const { record, work = [] } = found[at] ?? {};
    const kv = record?.kvs[0];
    if (kv === undefined || !isRecordOf(kv.value, holder.messageId)) return [];
    return [{ ...holder, needsRun: work.some(({ kvs }) => kvs.length > 0) }];
  });
  const stale = entries.filter((entry) => !unfinished.some((holder) => holder.entry === entry));
  if (stale.length > 0) await commit(typeContext, [forgetHolders(stale)], ctx);
  return unfinished;
}
