/** Reads where tasks are, and changes them on condition that they have not moved since. */

import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { batchesOf, commitEach } from "../../storage/bulk.ts";
import type { Change, TaskEvent } from "../format/events.ts";
import { type StoredTask, storedKeys, storedTask, type Task } from "../format/stage.ts";
import { type Ending, isFollower, mayBeFollowedBy } from "../format/task/ending-notice.ts";
import { decodeRecord } from "../format/task/format.ts";
import type { Job } from "../format/task/record.ts";
import { requestOf, transition } from "../format/transitions.ts";
import { decodeSettings } from "./options/type-settings.ts";
import { nameOf, storedFollower } from "./options/when-ended.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** The most tasks that `changeTasks` accepts. Their records fit in one response. */
export const TASKS_PER_CHANGE = 64;
/** A task takes up to 13 reads, and etcd allows 128 operations in a transaction. */
const TASKS_PER_READ = 9;

/** Returns how to change a task, or null to leave it as it is. */
export type TaskChange = (task: StoredTask) => Promise<Change | null> | Change | null;

/** Applies an event to a task now. */
export function changeOf(typeContext: TaskTypeContext, task: Task, event: TaskEvent): Change | null {
  if ((event.type === "finish" || event.type === "unreadable") && event.record.state !== "done")
    event = {
      ...event,
      follower: followerOf(typeContext, { id: task.id, followers: event.history.followers }, event.record.state),
    };
  return transition(typeContext, task, event, typeContext.store.clock.wallClock());
}

/** A client without the option uses the type's record, which it has read with the task. */
export function followerOf(
  { type, state, settings }: TaskTypeContext,
  task: Pick<Job, "id" | "followers">,
  ending: Ending,
): string | undefined {
  const own = state.whenEnded?.[ending];
  const follower = own === undefined ? storedFollower(decodeSettings(settings.record?.value), ending) : nameOf(own);
  if (follower === undefined || isFollower({ type, id: task.id })) return undefined;
  return mayBeFollowedBy(follower, task) ? follower : undefined;
}

/** Commits changes of different tasks atomically, and returns whether their conditions held. */
export async function commit(
  { store }: TaskTypeContext,
  changes: readonly Change[],
  ctx: OperationContext,
): Promise<boolean> {
  return (await ctx.race(store.txn(requestOf(...changes), ctx.callOptions()))).succeeded;
}

export interface ChangeOptions {
  /** Reads the values of an unfinished task's keys too. They can be large, so use it only for a few tasks. */
  readonly withValues?: boolean;
  /** Reads the type's record with the tasks, for a change that finishes them. */
  readonly withSettings?: boolean;
  /** Called before a retry if a lease of the operations no longer exists. */
  readonly onLeaseLost?: () => void;
}

/** Applies `change` to each task, and again to those that moved in between. Each task changes atomically. */
export async function changeTasks(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  change: TaskChange,
  ctx: OperationContext,
  { withValues = false, withSettings = false, onLeaseLost }: ChangeOptions = {},
): Promise<{ readonly changed: number; readonly missing: number }> {
  const pending = new Set(ids);
  let [changed, missing] = [0, 0];
  while (pending.size > 0) {
    const tasks = await readTasks(typeContext, [...pending], withValues, ctx, withSettings);
    missing += pending.size - tasks.length;
    const planned = await Promise.all(
      tasks.map(async (task) => {
        const planned = await change(task);
        if (planned === null) return [];
        const { compare, success, wakeKeys } = planned;
        return [{ id: task.id, request: { compare, success, failure: [] }, wakeKeys }];
      }),
    );
    const writes = planned.flat();
    pending.clear();
    for (const { id } of writes) pending.add(id);
    try {
      for await (const [{ id }, succeeded] of commitEach(typeContext.store, writes, ctx)) {
        if (succeeded && pending.delete(id)) changed++;
      }
    } catch (error) {
      if (onLeaseLost === undefined || !hasCode(error, "LEASE_NOT_FOUND")) throw error;
      onLeaseLost();
    }
  }
  return { changed, missing };
}

/** Returns the tasks that exist. */
export async function readTasks(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  withValues: boolean,
  ctx: OperationContext,
  withSettings = false,
): Promise<StoredTask[]> {
  const { store, keys, layout, settings } = typeContext;
  const recordReads = ids.map((id) => getOp(keys.record(id)));
  const records = withSettings
    ? new Map((await settings.readWithRecord(recordReads, ctx)).flatMap(({ kvs }) => kvs).map((kv) => [kv.key, kv]))
    : await readKeys(store, recordReads, ctx);
  const plans = ids.flatMap((id) => {
    const kv = records.get(keys.record(id));
    if (kv === undefined) return [];
    const record = decodeRecord(kv.key, kv.value);
    const needsValue = (key: ByteString): boolean =>
      withValues || record.state !== "open" || key === layout.attempts(record.messageId);
    return [
      { id, kv, reads: storedKeys(typeContext, id, record).map((key) => getOp(key, { keysOnly: !needsValue(key) })) },
    ];
  });
  const tasks: StoredTask[] = [];
  const moved: string[] = [];
  const readBatch = async (batch: readonly (typeof plans)[number][]): Promise<void> => {
    const all = batch.flatMap(({ kv, reads }) =>
      reads.length === 0 ? [] : [getOp(kv.key, { keysOnly: true }), ...reads],
    );
    const found = all.length === 0 ? records : await readKeys(store, all, ctx);
    for (const { id, kv, reads } of batch) {
      if (reads.length > 0 && found.get(kv.key)?.modRevision !== kv.modRevision) moved.push(id);
      else tasks.push(storedTask(typeContext, id, kv, found, store.clock.wallClock()));
    }
  };
  await Promise.all(batchesOf(plans, TASKS_PER_READ).map(readBatch));
  return moved.length === 0 ? tasks : [...tasks, ...(await readTasks(typeContext, moved, withValues, ctx))];
}
