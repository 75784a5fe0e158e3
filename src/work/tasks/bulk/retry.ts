/**
 * Retries the selected failed tasks of a type. Each is listed once, so a task that fails again is not retried twice.
 *
 * Tasks are retried a page at a time as they are listed, until one has a key or a dependency. From then on their order
 * matters, so all the others are listed first.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { nameOf } from "../../../shared/task-order/rounds.ts";
import { checkFilter } from "../admin/listing/filter.ts";
import { AbandonedChildren, refuseIfAbandoned } from "../admin/repair/abandoned-children.ts";
import type { FailedTask } from "../admin/repair/failed-task.ts";
import { warnIfRefused } from "../admin/repair/retried-children.ts";
import { RETRY, resubmit, type TaskRetryOptions } from "../admin/repair/retry.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { inRetryOrder, readSelected, type TypedTask } from "./retry-order.ts";
import { BulkTotals, type FailedTasksOptions, pages, type Selection, selectorOf, specFor } from "./selection.ts";
import { SkippedCheckpoints } from "./skipped-checkpoints.ts";

/** Options of `TaskType.retryFailed`. */
export interface RetryFailedOptions extends FailedTasksOptions, Pick<TaskRetryOptions, "keepSteps" | "keepCheckpoint"> {
  /**
   * Also retries the children that are otherwise skipped: those of a cancelled parent, and those of `call` whose parent
   * has moved on or expired. Their parents do not get the new results. Default: false.
   *
   * A child's own `retry()` is never skipped, and neither is a child whose cleanup has failed.
   */
  readonly includeAbandoned?: boolean;
}

type CheckedRetry = Selection &
  CallOptions &
  Pick<RetryFailedOptions, "keepSteps" | "keepCheckpoint" | "includeAbandoned"> & {
    readonly onRetried?: (id: string) => void;
  };

const SMALL_BYTES = 256 << 10;

export async function retryFailed(typeContext: TaskTypeContext, options?: RetryFailedOptions): Promise<number> {
  const spec = {
    ...specFor("failed"),
    keepSteps: RETRY.keepSteps,
    keepCheckpoint: RETRY.keepCheckpoint,
    includeAbandoned: is.exactBoolean,
  };
  const checked = checkFilter("tasks.retryFailed", options, spec, typeContext.store.clock.wallClock(), ["failed"]);
  return await retrySelected(typeContext, checked);
}

/** Returns the number of retried tasks, and reports those that refuse. */
export async function retrySelected(typeContext: TaskTypeContext, checked: CheckedRetry): Promise<number> {
  const { keepSteps, keepCheckpoint, includeAbandoned = false, onRefused, onRetried, signal, timeoutMs } = checked;
  const call = { ...(signal !== undefined && { signal }), ...(timeoutMs !== undefined && { timeoutMs }) };
  using ctx = new OperationContext(typeContext.store.clock, checked);
  using abandoned = new AbandonedChildren(typeContext);
  using skipped = new SkippedCheckpoints(typeContext);
  const totals = new BulkTotals(checked);
  const skipsWithWarning = async (task: FailedTask): Promise<boolean> =>
    (!includeAbandoned && (await abandoned.skips(task, ctx))) || (keepCheckpoint === undefined && skipped.skips(task));
  const retryOne: RetryOne = async (task, enqueue) => {
    try {
      if (onRefused === undefined && (await skipsWithWarning(task))) return false;
      if (onRefused !== undefined && !includeAbandoned) await refuseIfAbandoned(typeContext, task, ctx);
      return await resubmit({ ...typeContext, enqueue }, task, call, ctx, { keepSteps, keepCheckpoint });
    } catch (error) {
      if (onRefused === undefined) warnIfRefused(typeContext, error);
      else onRefused(task.id, error);
      return false;
    }
  };
  const retryPage = async (tasks: TypedTask[]): Promise<void> => {
    while (tasks.length > 0 && totals.remaining > 0) {
      const large = tasks.findIndex((task) => !isSmall(task));
      // Tasks with large inputs or steps are resubmitted one at a time, to bound memory use.
      const batch = tasks.splice(0, Math.min(totals.remaining, large < 0 ? tasks.length : Math.max(1, large)));
      const retried = await retryTogether(typeContext, batch, retryOne);
      if (!includeAbandoned) await abandoned.cancelOrphans(retried, ctx);
      for (const { id } of retried) onRetried?.(id);
      totals.add({ changed: retried.length });
    }
  };
  const type = { typeContext, select: selectorOf(typeContext, checked, Number.POSITIVE_INFINITY, ctx) };
  const ordered: string[] = [];
  for await (const { tasks, examined } of totals.remaining > 0 ? pages(typeContext, checked, ctx) : []) {
    const ids = tasks.map(({ id }) => id);
    const selected = ordered.length > 0 ? null : await readSelected(type, ids, ctx);
    if (selected === null || selected.some(needsOrder)) ordered.push(...ids);
    else await retryPage(selected);
    totals.add({ examined });
    if (totals.remaining <= 0) break;
  }
  for await (const page of inRetryOrder(new Map([[type, ordered]]), ctx)) {
    await retryPage(page);
    if (totals.remaining <= 0) break;
  }
  return totals.changed;
}

type RetryOne = (task: FailedTask, enqueue: TaskTypeContext["enqueue"]) => Promise<boolean>;

/**
 * Returns the tasks that were retried. They share commits, except that a task begins once its earlier dependencies are
 * stored. Its message, whose ID is its place in its key's backlog, is sent after that of the key's previous task.
 */
async function retryTogether(
  typeContext: TaskTypeContext,
  tasks: readonly TypedTask[],
  retryOne: RetryOne,
): Promise<TypedTask[]> {
  const results = new Map<string, Promise<boolean>>();
  const lastSent = new Map<string | undefined, Promise<void>>();
  const retry = async (task: TypedTask): Promise<boolean> => {
    const { key, after = [] } = task.history;
    const [previous, sent] = [lastSent.get(key), Promise.withResolvers<void>()];
    if (key !== undefined) lastSent.set(key, sent.promise);
    const enqueue: TaskTypeContext["enqueue"] = async (...submission) => {
      await previous;
      const writing = typeContext.enqueue(...submission);
      sent.resolve();
      return await writing;
    };
    try {
      await Promise.all(after.flatMap((dependency) => results.get(nameOf(dependency)) ?? []));
      return await retryOne(task, enqueue);
    } finally {
      sent.resolve(previous);
    }
  };
  for (const task of tasks) results.set(nameOf(task), retry(task));
  const isRetried = await Promise.all(results.values());
  return tasks.filter((_, at) => isRetried[at]);
}

function needsOrder({ history }: FailedTask): boolean {
  return history.key !== undefined || (history.after?.length ?? 0) > 0;
}

function isSmall({ history }: FailedTask): boolean {
  // A message in chunks takes longer to send, so the next one of its key would overtake it.
  const maxChunks = history.key === undefined ? 1 : 0;
  return (history.chunks?.count ?? 0) <= maxChunks && (history.stepBytes ?? 0) <= SMALL_BYTES;
}
