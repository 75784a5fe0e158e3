/** Release 0.10 knows no labels. It drops them from a record that it rewrites, and leaves their entries in the index. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { comparison, deleteOp, prefixRange } from "../../../client/kv/requests.ts";
import { scanValues } from "../../../client/kv/value-scan.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { batchesOf, type ConditionalWrite, commitAll } from "../../storage/bulk.ts";
import { knownHistory } from "../format/task/format.ts";
import type { TaskRecord } from "../format/task/record.ts";
import { readOpenHistory } from "../store/history.ts";
import { readTasks, TASKS_PER_CHANGE } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Restores the labels of an open record from its message, which still has them. */
export async function withLabels(
  typeContext: TaskTypeContext,
  id: string,
  record: TaskRecord,
  ctx: OperationContext,
): Promise<TaskRecord> {
  if (record.state !== "open" || record.labels !== undefined) return record;
  return { ...record, labels: (await readOpenHistory(typeContext, id, record, ctx)).labels };
}

/** Deletes the entries under `prefix` whose task is gone or lacks that label. */
export async function deleteStaleLabels(
  typeContext: TaskTypeContext,
  prefix: ByteString,
  ctx: OperationContext,
): Promise<void> {
  const { store } = typeContext;
  for await (const { kvs } of scanValues(store, prefixRange(prefix), { keysOnly: true }, () => ctx.callOptions())) {
    for (const entries of batchesOf(kvs, TASKS_PER_CHANGE)) {
      await commitAll(store, await deletionsAmong(typeContext, entries, ctx), ctx);
    }
  }
}

/** Each deletion requires that neither the entry nor the task has been written since it was read. */
async function deletionsAmong(
  typeContext: TaskTypeContext,
  entries: readonly KeyValue[],
  ctx: OperationContext,
): Promise<ConditionalWrite[]> {
  const { keys } = typeContext;
  const idOf = ({ key }: KeyValue): string => textOfPart(key.slice(key.lastIndexOf("/") + 1));
  const [current, revisions] = [new Set<ByteString>(), new Map<string, number>()];
  const tasks = await readTasks(typeContext, [...new Set(entries.map(idOf))], false, ctx);
  for (const { id, record, recordKv, history } of tasks) {
    const { labels = {} } = knownHistory(await withLabels(typeContext, id, record, ctx), history);
    for (const [name, value] of Object.entries(labels)) current.add(keys.labelEntry(name, value, id));
    revisions.set(id, recordKv.modRevision);
  }
  return entries
    .filter(({ key }) => !current.has(key))
    .map((entry) => {
      const compare = [
        comparison(entry.key, { modRevision: entry.modRevision }),
        comparison(keys.record(idOf(entry)), { modRevision: revisions.get(idOf(entry)) ?? 0 }),
      ];
      return { request: { compare, success: [deleteOp(entry.key)], failure: [] }, wakeKeys: [] };
    });
}
