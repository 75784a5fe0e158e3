/** Reads where tasks are, and changes them on condition that they have not moved since. */
import type { ByteString, Compare, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import { comparison, getOp, rangeAt } from "../../../kv/requests.ts";
import { batchesOf, commitEach } from "../../bulk.ts";
import type { TaskState } from "../listing/list.ts";
import { encodeLimitKey } from "../state/keys.ts";
import { type MessageKey, possibleKeys } from "../state/location.ts";
import { decodeRecord, type TaskRecord } from "../state/record.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** The most tasks that `changeTasks` accepts. Their records fit in one response. */
export const TASKS_PER_CHANGE = 64;
/** A task takes up to 11 reads, and etcd allows 128 operations in a transaction. */
const TASKS_PER_READ = 11;

/** The keys of a task, read at one revision. */
export interface StoredTask {
  readonly id: string;
  readonly record: TaskRecord;
  readonly recordKv: KeyValue;
  readonly state: TaskState;
  /** Undefined if the task has finished, or its message was deleted by hand. */
  readonly message?: (KeyValue & Pick<MessageKey, "waitsFor">) | undefined;
  readonly blocked?: KeyValue | undefined;
  readonly slot?: KeyValue | undefined;
  readonly cancellation?: KeyValue | undefined;
  /** Read only for a failed task. */
  readonly history?: KeyValue | undefined;
  /** Comparisons that hold until the task moves, or is claimed, released or cancelled. */
  readonly unchanged: readonly Compare[];
}

/** Returns the operations that change a task, or null to leave it as it is. */
export type TaskChange = (task: StoredTask) => Promise<readonly RequestOp[] | null> | readonly RequestOp[] | null;

export interface ChangeOptions {
  /** Reads the values of an unfinished task's keys too. They can be large, so use it only for a few tasks. */
  readonly withValues?: boolean;
  /** Called before a retry if a lease of the operations no longer exists. */
  readonly onLeaseLost?: () => void;
}

/** Applies `change` to each task, and again to those that moved in between. Each task changes atomically. */
export async function changeTasks(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  change: TaskChange,
  ctx: OperationContext,
  { withValues = false, onLeaseLost }: ChangeOptions = {},
): Promise<{ readonly changed: number; readonly missing: number }> {
  const pending = new Set(ids);
  let [changed, missing] = [0, 0];
  while (pending.size > 0) {
    const tasks = await readTasks(typeContext, [...pending], withValues, ctx);
    missing += pending.size - tasks.length;
    const planned = await Promise.all(
      tasks.map(async (task) => {
        const success = await change(task);
        return success === null ? [] : [{ id: task.id, request: { compare: task.unchanged, success, failure: [] } }];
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
): Promise<StoredTask[]> {
  const { store, keys } = typeContext;
  const read = async (success: readonly RequestOp[]): Promise<Map<ByteString, KeyValue>> => {
    const { responses } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
    return new Map(success.flatMap((_, at) => rangeAt(responses, at).kvs).map((kv) => [kv.key, kv]));
  };
  const records = await read(ids.map((id) => getOp(keys.record(id))));
  const plans = ids.flatMap((id) => {
    const kv = records.get(keys.record(id));
    return kv === undefined ? [] : [planRead(typeContext, id, kv)];
  });
  const tasks: StoredTask[] = [];
  const moved: string[] = [];
  const readBatch = async (batch: readonly ReadPlan[]): Promise<void> => {
    const reads = batch.flatMap(({ recordKv, otherKeys, isOpen }) => [
      ...(otherKeys.length === 0 ? [] : [getOp(recordKv.key, { keysOnly: true })]),
      ...otherKeys.map((key) => getOp(key, { keysOnly: isOpen && !withValues })),
    ]);
    const found = reads.length === 0 ? records : await read(reads);
    for (const { id, recordKv, otherKeys, assemble } of batch) {
      if (otherKeys.length > 0 && found.get(recordKv.key)?.modRevision !== recordKv.modRevision) moved.push(id);
      else tasks.push(assemble(found));
    }
  };
  await Promise.all(batchesOf(plans, TASKS_PER_READ).map(readBatch));
  return moved.length === 0 ? tasks : [...tasks, ...(await readTasks(typeContext, moved, withValues, ctx))];
}

/** The keys to read besides a task's record, and how to interpret them. */
interface ReadPlan {
  readonly id: string;
  readonly recordKv: KeyValue;
  readonly isOpen: boolean;
  readonly otherKeys: readonly ByteString[];
  readonly assemble: (found: ReadonlyMap<ByteString, KeyValue>) => StoredTask;
}

function planRead(typeContext: TaskTypeContext, id: string, recordKv: KeyValue): ReadPlan {
  const { keys, layout } = typeContext;
  const record = decodeRecord(recordKv.key, recordKv.value);
  const sameRecord = comparison(recordKv.key, { modRevision: recordKv.modRevision });
  if (record.state !== "open") {
    const historyKey = keys.history(record.state, id);
    const task = { id, record, recordKv, state: record.state, unchanged: [sameRecord] };
    const otherKeys = record.state === "failed" ? [historyKey] : [];
    return {
      id,
      recordKv,
      isOpen: false,
      otherKeys,
      assemble: (found) => ({ ...task, history: found.get(historyKey) }),
    };
  }
  const candidates = possibleKeys(typeContext, id, record);
  const [claimKey, cancellationKey] = [layout.claim(record.lane, record.token), keys.cancellation(id)];
  const slotKeys = record.key === undefined ? [] : [keys.slot(encodeLimitKey(record.key), id)];
  const otherKeys = [claimKey, cancellationKey, keys.blocked(id), ...slotKeys, ...candidates.map(({ key }) => key)];
  const assemble = (found: ReadonlyMap<ByteString, KeyValue>): StoredTask => {
    const [message] = candidates.flatMap(({ key, waitsFor }) => {
      const kv = found.get(key);
      return kv === undefined ? [] : [{ ...kv, waitsFor }];
    });
    const isBlocked = message?.waitsFor === "dependencies" || message?.waitsFor === "limits";
    const watched = [claimKey, cancellationKey, ...(message === undefined ? [] : [message.key])];
    return {
      id,
      record,
      recordKv,
      state: found.has(claimKey) ? "running" : isBlocked ? "blocked" : "waiting",
      message,
      blocked: found.get(keys.blocked(id)),
      slot: slotKeys.map((key) => found.get(key))[0],
      cancellation: found.get(cancellationKey),
      unchanged: [
        sameRecord,
        ...watched.map((key) => comparison(key, { modRevision: found.get(key)?.modRevision ?? 0 })),
      ],
    };
  };
  return { id, recordKv, isOpen: true, otherKeys, assemble };
}
