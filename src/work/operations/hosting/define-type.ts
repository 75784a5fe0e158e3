/** Defines a task type from one entry of a worker module, which mixes the options of a type, a worker and a batch. */

import { checkOptions, pick } from "../../../shared/arguments/check.ts";
import { batchOption, declaredBatch } from "../../handlers/batches/declared.ts";
import type { BatchOptions } from "../../handlers/batches/options.ts";
import type { SharedLimit } from "../../handlers/shared-limit.ts";
import type { RunningTaskHandler } from "../../tasks/run/workflow-context.ts";
import type { TaskOptions } from "../../tasks/store/options/options.ts";
import type { TaskType } from "../../tasks/task-type.ts";
import type { Tasks } from "../../tasks/tasks.ts";
import type { TaskBatchHandler } from "../../tasks/worker/batch-task.ts";
import { type TaskWorker, type TaskWorkerOptions, WORKER } from "../../tasks/worker/task-worker.ts";

interface HandlerEntry extends TaskOptions, TaskWorkerOptions {
  readonly handler: RunningTaskHandler<never, unknown, never>;
  readonly batch?: BatchOptions;
}

export interface DefinedType {
  readonly name: string;
  readonly type: TaskType<unknown, unknown>;
  readonly isBatch?: true;
  readonly start: () => TaskWorker;
}

/**
 * @param override replaces the entry's `concurrency`
 * @param total applies if the entry has no `sharedLimit`
 */
export function defineType(
  tasks: Tasks,
  type: string,
  work: HandlerEntry,
  override: number | undefined,
  total?: SharedLimit,
): DefinedType {
  const { handler, concurrency, eagerStart, sharedStarts, sharedLimit = total, batch, ...typeOptions } = work;
  const given = {
    concurrency: override ?? concurrency,
    eagerStart,
    sharedStarts,
    sharedLimit,
    batch,
  } as TaskWorkerOptions & Pick<HandlerEntry, "batch">;
  const checked = checkOptions("task worker", given, { ...WORKER, batch: batchOption });
  const batching = declaredBatch(`task type ${type}`, checked);
  const options = pick<TaskWorkerOptions>(checked, WORKER);
  const definition = tasks.define(type, handler, typeOptions);
  if (batching === null) return { name: type, type: definition, start: () => definition.start(options) };
  const batchHandler = handler as unknown as TaskBatchHandler<unknown, unknown>;
  const batchOptions = {
    ...batching,
    ...(sharedLimit && { sharedLimit }),
    concurrency: override ?? batching.concurrency ?? 1,
  };
  return { name: type, type: definition, isBatch: true, start: () => definition.workBatch(batchHandler, batchOptions) };
}
