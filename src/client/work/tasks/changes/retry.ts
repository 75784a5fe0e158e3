/** Retries and removes failed tasks. Each write compares the record, so only one of several concurrent callers succeeds. */
import { checkOptions, invalidArgument, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { Compare, RequestOp } from "../../../../shared/wire/kv.ts";
import { Backoff } from "../../../connection/backoff.ts";
import type { CallOptions } from "../../../connection/store.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import { comparison, deleteOp, getOp, prefixEnd, rangeAt } from "../../../kv/requests.ts";
import { clusterContext } from "../../../session/cluster-context.ts";
import { BULK } from "../../bulk.ts";
import type { Delivery } from "../../queue/delivery.ts";
import type { ExtraOps } from "../../queue/sender.ts";
import { purgeTasks } from "../bulk-changes.ts";
import { pageOfTasks } from "../listing/page.ts";
import { taskUnknown } from "../state/errors.ts";
import { decodeRecord, encodeJson, type History, type Job } from "../state/record.ts";
import { readArchive } from "../store/archive.ts";
import { decodeHistory, readInput } from "../store/history.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { cancelChildren } from "./cancel.ts";
import { prepareRetry, restoreSteps, type StepSelector, stepSelector } from "./restore.ts";

/** Options that select the tasks for `retryFailed` and `removeFailed`. */
export interface FailedTasksOptions extends CallOptions {
  /** Only tasks whose ID starts with this; default: all. */
  readonly prefix?: string;
  /** Maximum number of tasks; default: all. */
  readonly limit?: number;
}

const FAILED: Spec<FailedTasksOptions> = { ...BULK, prefix: is.text };
const BATCH = 64;
const SMALL_BYTES = 256 << 10;

interface FailedTask {
  readonly id: string;
  readonly history: History;
  readonly modRevision: number;
  readonly unchanged: Compare;
  readonly deleteHistory: readonly RequestOp[];
}

/** Options of `TaskHandle.retry`. */
export interface TaskRetryOptions extends CallOptions {
  /**
   * Repeats this step and those that started after it had finished; default: only the step that failed. If the step is
   * a `receive`, it waits for a new message; later ones get their messages again.
   */
  readonly from?: StepSelector;
}

export const RETRY: Spec<TaskRetryOptions> = { ...is.CALL, from: stepSelector };

/** The claim of a parent that retries its child. A former holder must not revive the child of a cancelled task. */
type ParentClaim = Pick<Delivery, "condition" | "write">;

export async function retryTask(
  typeContext: TaskTypeContext,
  id: string,
  { from, ...call }: TaskRetryOptions,
  parentClaim?: ParentClaim,
): Promise<boolean> {
  using ctx = clusterContext(typeContext.store, call);
  const task = await readFailed(typeContext, id, ctx);
  if (task === "absent") throw taskUnknown(id);
  if (task === "not failed") return false;
  if (task.history.input === undefined && task.history.chunks === undefined) {
    throw invalidArgument(`the input of task ${id} was not retained: remove() the task and submit it again`);
  }
  return await resubmit(typeContext, task, call, ctx, from, parentClaim);
}

/**
 * Retries the selected failed tasks and returns their number. Makes one pass in ID order, so a task that fails again is
 * not retried twice.
 */
export async function retryFailed(typeContext: TaskTypeContext, options?: FailedTasksOptions): Promise<number> {
  const { prefix = "", limit = Number.POSITIVE_INFINITY, ...call } = checkOptions("tasks.retryFailed", options, FAILED);
  using ctx = new OperationContext(typeContext.store.clock, call);
  const dependents = new Set<string>();
  let retried = 0;
  let cursor: string | null = null;
  while (retried < limit) {
    const size = Math.min(BATCH, limit - retried);
    const page = await pageOfTasks(typeContext, { ...ctx.callOptions(), state: "failed", prefix, cursor, limit: size });
    const small: FailedTask[] = [];
    for (const task of await Promise.all(page.tasks.map(({ id }) => readFailed(typeContext, id, ctx)))) {
      if (typeof task === "string") continue;
      if (task.history.after?.some(({ type }) => type === typeContext.type)) dependents.add(task.id);
      else if ((task.history.chunks?.count ?? 0) <= 1 && (task.history.stepBytes ?? 0) <= SMALL_BYTES) small.push(task);
      // Tasks with large inputs or steps are resubmitted one at a time, to bound memory use.
      else if (await resubmit(typeContext, task, call, ctx)) retried++;
    }
    retried += await countTrue(small.map((task) => resubmit(typeContext, task, call, ctx)));
    cursor = page.cursor;
    if (cursor === null) break;
  }
  // Retry dependencies first. A task that is retried before its failed dependency would fail again at once.
  const retryInOrder = async (id: string): Promise<void> => {
    if (retried === limit || !dependents.delete(id)) return;
    const task = await readFailed(typeContext, id, ctx);
    if (typeof task === "string") return;
    for (const dependency of task.history.after ?? []) {
      if (dependency.type === typeContext.type) await retryInOrder(dependency.id);
    }
    if (retried < limit && (await resubmit(typeContext, task, call, ctx))) retried++;
  };
  for (const id of dependents) await retryInOrder(id);
  return retried;
}

/** Deletes the selected failed tasks and returns their number. */
export async function removeFailed(typeContext: TaskTypeContext, options?: FailedTasksOptions): Promise<number> {
  return await purgeTasks(typeContext, { ...checkOptions("tasks.removeFailed", options, FAILED), state: "failed" });
}

async function countTrue(calls: readonly Promise<boolean>[]): Promise<number> {
  return (await Promise.all(calls)).filter(Boolean).length;
}

async function readFailed(
  { store, keys }: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<FailedTask | "absent" | "not failed"> {
  const historyKey = keys.history("failed", id);
  const success = [getOp(keys.record(id)), getOp(historyKey)];
  const { responses } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
  const kv = rangeAt(responses, 0).kvs[0];
  if (kv === undefined) return "absent";
  if (decodeRecord(kv.key, kv.value).state !== "failed") return "not failed";
  const history = decodeHistory(rangeAt(responses, 1).kvs[0]);
  const deleteHistory = [deleteOp(historyKey)];
  if (history.chunks !== undefined) {
    const chunks = keys.inputChunks(history.chunks.token);
    deleteHistory.push(deleteOp(chunks, prefixEnd(chunks)));
  }
  const { modRevision } = kv;
  return { id, history, modRevision, unchanged: comparison(kv.key, { modRevision }), deleteHistory };
}

async function resubmit(
  typeContext: TaskTypeContext,
  task: FailedTask,
  call: CallOptions,
  ctx: OperationContext,
  from?: StepSelector,
  parentClaim?: ParentClaim,
): Promise<boolean> {
  const { id, history, modRevision, unchanged, deleteHistory } = task;
  const retained = await readInput(typeContext, history, ctx);
  const data = await readArchive(typeContext, id, history, ctx);
  if (retained === null || data === null) return false;
  const orphans = prepareRetry(id, data, from);
  const { priority, key, attempts, trace, parent, run, after = [], blocked = false } = history;
  const [joins, hasSteps] = [after.length > 0 || undefined, data.size > 0 || undefined];
  const job: Job = { id, input: retained.input, key, attempts, trace, joins, parent, run, hasSteps };
  // Require the dependencies to succeed only if one of them caused this task's failure. Otherwise they were already
  // satisfied, and they may have expired or been retried since.
  const join = blocked ? "all" : "settled";
  const enqueue = ({ compare, success }: Required<Pick<ExtraOps, "compare" | "success">>): Promise<boolean> => {
    // If the caller gave no timeout, pass its options unchanged. `ctx.callOptions()` would add a signal, which makes the
    // sender wait on a full queue instead of failing with `QUEUE_FULL`.
    const limits = call.timeoutMs === undefined ? call : ctx.callOptions();
    const options = { ...limits, ...(priority === undefined ? {} : { priority }), after, join } as const;
    const fence = parentClaim === undefined ? [] : [parentClaim.condition];
    return typeContext.enqueue(job, options, {
      compare: [...compare, ...fence],
      success: [...deleteHistory, ...success],
    });
  };
  if (data.size === 0) return await enqueue({ compare: [unchanged], success: [] });
  const plan = encodeJson([modRevision, from]);
  for (const backoff = new Backoff(typeContext.store.random, 10, 2_000); ; await ctx.sleep(backoff.next())) {
    const restored = await restoreSteps(typeContext, { id, unchanged, plan }, data, ctx);
    if (restored !== null) {
      await cancelChildren(typeContext, orphans, ctx);
      if (await enqueue(restored)) return true;
    }
    // Throws if the claim is lost.
    await parentClaim?.write([]);
    // The retry that has interfered may never finish.
    const current = await readFailed(typeContext, id, ctx);
    if (typeof current === "string" || current.modRevision !== modRevision) return false;
  }
}
