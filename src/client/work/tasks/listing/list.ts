import { checkOptions, type Rule, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { ReadOptions } from "../../../connection/store.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import { getOp, rangeAt } from "../../../kv/requests.ts";
import { blockingKeys } from "../state/location.ts";
import { decodeRecord, type OpenRecord, type TaskRecord, type TaskWait } from "../state/record.ts";
import { currentWaits } from "../store/current-waits.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { candidates } from "./candidates.ts";
import type { ListedTask, TaskState } from "./sources.ts";

export type { ListedTask, TaskState };

export const taskState: Rule = is.oneOf("blocked", "waiting", "running", "done", "failed", "cancelled");

/** Options of `TaskType.list`. */
export interface TaskListOptions extends ReadOptions {
  /** Maximum number of tasks; default: all. */
  readonly limit?: number;
  /** Lists only tasks in this state. */
  readonly state?: TaskState;
  /** Lists only tasks whose ID starts with this. */
  readonly prefix?: string;
}

const LIST: Spec<TaskListOptions> = {
  ...is.READ,
  limit: is.orInfinity(is.number(0)),
  state: taskState,
  prefix: is.text,
};

/** A task as returned by `TaskType.list`. */
export interface TaskSummary {
  readonly type: string;
  readonly id: string;
  readonly state: TaskState;
  /** Why the task or its last attempt failed. */
  readonly reason?: string;
  /** Number of attempts made, if the task has finished. */
  readonly attempts?: number;
  /** Up to 16 waits of a suspended task. Absent once one has ended, so that the task waits for a worker. */
  readonly waitingFor?: readonly TaskWait[];
}

/**
 * Number of tasks per transaction. Each task takes up to five reads, and etcd allows 128 operations in a transaction.
 */
const PAGE = 25;

/** Yields the tasks of a type in ID order. */
export async function* listTasks(
  typeContext: TaskTypeContext,
  options: TaskListOptions = {},
): AsyncGenerator<TaskSummary, void, undefined> {
  const { limit = Number.POSITIVE_INFINITY, state, prefix = "", ...read } = checkOptions("tasks.list", options, LIST);
  using ctx = new OperationContext(typeContext.store.clock, read);
  const nextRead = (): ReadOptions => {
    ctx.throwIfDone();
    return { ...read, ...ctx.callOptions() };
  };
  let remaining = limit;
  if (remaining <= 0) return;
  for await (const tasks of candidates(typeContext, state, encodeURIComponent(prefix), nextRead)) {
    for (let at = 0; at < tasks.length; at += PAGE) {
      for (const summary of await summarize(typeContext, tasks.slice(at, at + PAGE), state, read)) {
        yield summary;
        if (--remaining <= 0) return;
      }
    }
  }
}

/** Summarizes the tasks that still exist and are in `state`, in the given order. */
export async function summarize(
  typeContext: TaskTypeContext,
  tasks: readonly ListedTask[],
  state: TaskState | undefined,
  options: ReadOptions,
): Promise<TaskSummary[]> {
  const { store, layout, keys, type } = typeContext;
  const summaries = new Map<string, TaskSummary>();
  const suspended = new Map<TaskSummary, OpenRecord>();
  const add = (id: string, record: TaskRecord, found: TaskState): void => {
    if (state !== undefined && found !== state) return;
    const { attempts, reason } = record as { readonly attempts?: number; readonly reason?: string };
    const summary = {
      type,
      id,
      state: found,
      ...(attempts === undefined ? {} : { attempts }),
      ...(reason === undefined ? {} : { reason }),
    };
    summaries.set(id, summary);
    if (found === "waiting" && record.state === "open" && record.waits !== undefined) suspended.set(summary, record);
  };
  const wantsFinished = state === "done" || state === "failed" || state === "cancelled";
  const pending: { readonly id: string; readonly open?: OpenRecord }[] = [];
  for (const { id, record } of tasks) {
    if (record === undefined) pending.push({ id });
    else if (record.state !== "open") add(id, record, record.state);
    else if (!wantsFinished) pending.push({ id, open: record });
  }
  while (pending.length > 0) {
    const batch = pending.splice(0, PAGE);
    // Read the record again together with the claim. Otherwise a task that has just finished would look like a waiting
    // task, because neither has a claim.
    const reads = batch.map(({ id, open }) => {
      const markers = open
        ? [layout.claim(open.lane, open.token), ...blockingKeys(typeContext, id, open).map(({ key }) => key)]
        : [];
      return [getOp(keys.record(id)), ...markers.map((key) => getOp(key, { keysOnly: true }))];
    });
    const success = reads.flat();
    const { responses } = await store.txn({ compare: [], success, failure: [] }, options);
    const kvs = success.map((_, at) => rangeAt(responses, at).kvs[0]);
    for (const [at, { id, open }] of batch.entries()) {
      const [kv, claim, ...blocking] = kvs.splice(0, reads[at]?.length);
      if (kv === undefined) continue;
      const record = decodeRecord(kv.key, kv.value);
      if (record.state !== "open") add(id, record, record.state);
      else if (record.token !== open?.token) pending.push({ id, open: record });
      else if (claim !== undefined) add(id, record, "running");
      else add(id, record, blocking.some((found) => found !== undefined) ? "blocked" : "waiting");
    }
  }
  await Promise.all(
    [...suspended].map(async ([summary, record]) =>
      Object.assign(summary, await currentWaits(typeContext, summary.id, record, options)),
    ),
  );
  return tasks.flatMap(({ id }) => summaries.get(id) ?? []);
}
