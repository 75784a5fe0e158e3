/** Reads the former holders of unique keys; see `../format/unique-marker.ts`. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys, readNamed } from "../../../client/kv/multi-read.ts";
import { comparison, getOp } from "../../../client/kv/requests.ts";
import type { Compare, KeyValue } from "../../../shared/wire/kv.ts";
import { isOpenValue, isRecordOf } from "../format/task/format.ts";
import type { TaskLocation } from "../format/task/record.ts";
import { decodeFormerHolder, type FormerHolder } from "../format/unique-marker.ts";
import { lastRunOps } from "../store/steps/read-steps.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** A key seldom has more than one entry. Each takes three reads, and etcd allows 128 operations in a transaction. */
export const HOLDERS_PER_READ = 32;

export interface StoredHolder extends FormerHolder {
  readonly entry: KeyValue;
  /** Whether it can end only in another run; see `lastRunOps`. */
  readonly needsRun: boolean;
}

export interface Successor extends Pick<FormerHolder, "replacedBy"> {
  readonly unchanged: Compare;
}

/**
 * An entry is stale if it is damaged, or if its task has been ended, retried or removed since it was written.
 * @param entries at most `HOLDERS_PER_READ`
 */
export async function readFormerHolders(
  { store, keys }: TaskTypeContext,
  entries: readonly KeyValue[],
  ctx: OperationContext,
): Promise<{ readonly holders: readonly StoredHolder[]; readonly stale: readonly KeyValue[] }> {
  const decoded = entries.flatMap((entry) => {
    const holder = decodeFormerHolder(entry);
    return holder === null ? [] : [{ ...holder, entry }];
  });
  const reads = decoded.map(({ id }) => ({ record: getOp(keys.record(id)), work: lastRunOps(keys, id) }));
  const found = reads.length === 0 ? [] : (await readNamed(store, { reads }, ctx)).reads;
  const holders = decoded.flatMap((holder, at) => {
    const { record, work = [] } = found[at] ?? {};
    const value = record?.kvs[0]?.value;
    if (value === undefined || (holder.hasEnded ? isOpenValue(value) : !isRecordOf(value, holder.messageId))) return [];
    return [{ ...holder, needsRun: work.some(({ kvs }) => kvs.length > 0) }];
  });
  return { holders, stale: entries.filter((entry) => !holders.some((holder) => holder.entry === entry)) };
}

/** Finds out whether an unfinished task has been replaced. Returns undefined, without a read, if it has no unique key. */
export async function readSuccessor(
  { store, keys }: TaskTypeContext,
  { unique, messageId }: Pick<TaskLocation, "unique" | "messageId">,
  ctx: OperationContext,
): Promise<Successor | undefined> {
  if (unique === undefined) return undefined;
  const key = keys.formerHolder(unique.name, messageId);
  const entry = (await readKeys(store, [key], ctx)).get(key);
  const unchanged = comparison(key, { modRevision: entry?.modRevision ?? 0 });
  return { replacedBy: decodeFormerHolder(entry)?.replacedBy, unchanged };
}
