/** The order in which failed tasks are retried: that of their submission, and each after its dependencies. */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import { bySubmission } from "../../../shared/task-order/batches.ts";
import { nameOf, type TaskLinks } from "../../../shared/task-order/rounds.ts";
import { batchesOf } from "../../storage/bulk.ts";
import { type FailedTask, readFailedTasks } from "../admin/repair/failed-task.ts";
import { TASKS_PER_CHANGE } from "../store/stored-task.ts";
import type { SelectedType } from "./selection.ts";

/** etcd allows 128 operations in a transaction. */
const KEYS_PER_READ = 128;

export interface TypedTask extends FailedTask {
  readonly type: string;
}

interface Candidate {
  readonly type: SelectedType;
  readonly id: string;
  /** A retry keeps the record, and so this revision. */
  readonly createdAt: number;
}

export async function readSelected(
  { typeContext, select }: SelectedType,
  ids: readonly string[],
  ctx: OperationContext,
): Promise<TypedTask[]> {
  const tasks = await readFailedTasks(typeContext, ids, async (task) => (await select(task)) !== null, ctx);
  return tasks.map((task) => ({ ...task, type: typeContext.type }));
}

/** Yields the selected ones among the candidates, a page at a time. Of the later pages, it has read only the keys. */
export async function* inRetryOrder(
  candidates: ReadonlyMap<SelectedType, readonly string[]>,
  ctx: OperationContext,
): AsyncGenerator<TypedTask[]> {
  const oldestFirst = (await readCandidates(candidates, ctx)).sort((a, b) => a.createdAt - b.createdAt);
  const pending = new Map(oldestFirst.map((each) => [nameOf({ type: each.type.typeContext.type, id: each.id }), each]));
  /** Only a reused ID makes a dependency newer than its dependant, and only then is it read here. */
  const add = async (task: TypedTask, page: TypedTask[]): Promise<void> => {
    if (!pending.delete(nameOf(task))) return;
    for (const dependency of task.history.after ?? []) {
      const later = pending.get(nameOf(dependency));
      for (const each of later ? await readSelected(later.type, [later.id], ctx) : []) await add(each, page);
      pending.delete(nameOf(dependency));
    }
    page.push(task);
  };
  for (let from = 0, to = 0; from < oldestFirst.length; from = to) {
    ctx.throwIfDone();
    to = Math.min(from + TASKS_PER_CHANGE, oldestFirst.length);
    // Only their histories tell the order of the tasks of one commit.
    while (oldestFirst[to]?.createdAt === oldestFirst[to - 1]?.createdAt) to++;
    const reads = Array.from(
      Map.groupBy(oldestFirst.slice(from, to), ({ type }) => type),
      ([type, ofType]) =>
        readSelected(
          type,
          ofType.map(({ id }) => id),
          ctx,
        ),
    );
    const page: TypedTask[] = [];
    for (const task of (await Promise.all(reads)).flat().sort((a, b) => bySubmission(linksOf(a), linksOf(b))))
      await add(task, page);
    yield page;
  }
}

async function readCandidates(
  candidates: ReadonlyMap<SelectedType, readonly string[]>,
  ctx: OperationContext,
): Promise<Candidate[]> {
  const found: Candidate[] = [];
  for (const [type, ids] of candidates) {
    const { store, keys } = type.typeContext;
    for (const batch of batchesOf(ids, KEYS_PER_READ)) {
      const records = await readKeys(
        store,
        batch.map((id) => getOp(keys.record(id), { keysOnly: true })),
        ctx,
      );
      for (const id of batch) {
        const kv = records.get(keys.record(id));
        if (kv !== undefined) found.push({ type, id, createdAt: kv.createRevision });
      }
    }
  }
  return found;
}

export function linksOf({ stored, history }: FailedTask): TaskLinks {
  return { createdAt: stored.recordKv.createRevision, run: history.run, links: history.after ?? [] };
}
