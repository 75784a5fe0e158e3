/** Loads and validates the module of `quorate worker`, and defines its task types. */

import type { Quorate } from "../../client/api/quorate.ts";
import type { TaskModule, TaskModuleHandlers, TaskWork, WorkerProcessOptions } from "../../client/api/worker-module.ts";
import { batchOption, declaredBatch } from "../../client/work/handlers/batches/declared.ts";
import type { SharedLimit } from "../../client/work/handlers/shared-limit.ts";
import type { TaskBatchHandler } from "../../client/work/tasks/worker/batch-task.ts";
import { type TaskWorker, type TaskWorkerOptions, WORKER } from "../../client/work/tasks/worker/task-worker.ts";
import type { TaskApiOptions } from "../../http/api/options.ts";
import { checkOptions, pick, type Spec, STRICT } from "../../shared/arguments/check.ts";
import { classesOption } from "../../shared/arguments/classes.ts";
import * as is from "../../shared/arguments/rules.ts";
import { jsonText } from "../commands/work-arguments.ts";
import { usageError } from "../failure.ts";
import { exportsOf } from "../user-module.ts";

/** By task type. */
export type Workers = ReadonlyMap<string, TaskWorker>;

/** A task type whose worker has not started. */
export interface DefinedType {
  readonly name: string;
  readonly type: TaskApiOptions["types"][number];
  readonly isBatch?: true;
  readonly start: () => TaskWorker;
}

const OPTIONS_EXPORT = "quorateWorker";

const OPTIONS: Spec<WorkerProcessOptions> = {
  logger: is.logger,
  classes: classesOption,
  shutdown: is.callback,
  shutdownTimeoutMs: is.timeout,
  api: is.secret(is.objectWith("", "types"), "an object { types, authorize }"),
  [STRICT]: true,
};

export async function loadWorkerModule(file: string): Promise<{ module: TaskModule; options: WorkerProcessOptions }> {
  const exported = await exportsOf(file, "an object that maps task types to handlers");
  let module = await exported["default"];
  // In CommonJS, named exports are properties of the default export.
  const { [OPTIONS_EXPORT]: property, ...others } = Object(module) as typeof exported;
  if (typeof module === "object" && property !== undefined && workOf(property) === null) module = others;
  const given = exported[OPTIONS_EXPORT] ?? property;
  const options = (workOf(given) === null ? given : undefined) as WorkerProcessOptions | undefined;
  return { module: module as TaskModule, options: checkOptions(`${file}: ${OPTIONS_EXPORT}`, options, OPTIONS) };
}

/**
 * @param concurrency overrides the module's settings
 * @param total applies to the types without a `sharedLimit` of their own
 */
export function defineTypes(
  q: Quorate,
  handlers: TaskModuleHandlers,
  file: string,
  concurrency?: number,
  total?: SharedLimit,
): DefinedType[] {
  const entries = typeof handlers === "object" && handlers !== null ? Object.entries(handlers) : [];
  const defined = entries.map(([type, entry]) => {
    const work = workOf(entry);
    if (work !== null) return prepare(q, type, work, concurrency, total);
    throw usageError(`${file} exports ${jsonText(entry)} for task type ${type}: expected a function or { handler, … }`);
  });
  if (defined.length === 0) throw usageError(`${file} exports no handlers: add at least one, keyed by task type`);
  return defined;
}

function workOf(entry: unknown): TaskWork | null {
  const work = (typeof entry === "function" ? { handler: entry } : entry) as TaskWork | undefined;
  return typeof work?.handler === "function" ? work : null;
}

function prepare(
  q: Quorate,
  type: string,
  work: TaskWork,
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
  } as TaskWorkerOptions & Pick<TaskWork, "batch">;
  const checked = checkOptions("task worker", given, { ...WORKER, batch: batchOption });
  const batching = declaredBatch(`task type ${type}`, checked);
  const options = pick<TaskWorkerOptions>(checked, WORKER);
  const definition = q.tasks.define(type, handler, typeOptions);
  if (batching === null) return { name: type, type: definition, start: () => definition.start(options) };
  const batchHandler = handler as unknown as TaskBatchHandler<unknown, unknown>;
  const batchOptions = {
    ...batching,
    ...(sharedLimit && { sharedLimit }),
    concurrency: override ?? batching.concurrency ?? 1,
  };
  return { name: type, type: definition, isBatch: true, start: () => definition.workBatch(batchHandler, batchOptions) };
}
