/**
 * Types for the module that `quorate worker FILE` runs. The module maps task types to their handlers.
 *
 * @example
 * ```ts
 * import type { TaskModule } from "quorate";
 *
 * export default {
 *   resize: async (file: string) => `${file}.small`,
 *   report: { handler: (year: number) => `report of ${year}`, concurrency: 2, runMs: 60_000 },
 * } satisfies TaskModule;
 * ```
 */

import type { StandardSchema } from "../client/kv/standard-schema.ts";
import type { Logger } from "../environment.ts";
import type { Classes } from "../shared/arguments/classes.ts";
import type { BatchOptions } from "../work/handlers/batches/options.ts";
import type { TaskHooks } from "../work/tasks/run/hooks.ts";
import type { RunningTask } from "../work/tasks/run/workflow-context.ts";
import type { ListedErrors } from "../work/tasks/store/options/error-catalog.ts";
import type { TaskOptions } from "../work/tasks/tasks.ts";
import type { BatchContext } from "../work/tasks/worker/batch-task.ts";
import type { TaskWorkerOptions } from "../work/tasks/worker/task-worker.ts";
import type { Quorate } from "./quorate.ts";

/** A task handler together with the task and worker options for its task type. */
export interface TaskWork extends TaskOptions, TaskWorkerOptions {
  readonly handler: TaskModuleHandler;
  /** Validates each input before the handler runs. */
  readonly schema?: StandardSchema;
  /** Makes `handler` a batch handler, with these options of `workBatch()`. */
  readonly batch?: BatchOptions;
}

/** The optional export `quorateWorker` of a worker module, which configures the process. */
export interface WorkerProcessOptions {
  /** Receives the messages of the command and its client, unless `--log-format` is given. */
  readonly logger?: Logger;
  /** The client option `classes`. */
  readonly classes?: Classes;
  /** The client option `hooks`, which `quorate task replay` also uses. */
  readonly hooks?: TaskHooks;
  /** Runs after the drain, when the client has closed. It also runs after a fatal error or an interrupted start. */
  readonly shutdown?: () => unknown;
  /** How long `shutdown` may take, in ms; default 10,000. */
  readonly shutdownTimeoutMs?: number;
  /** What `--api-port` serves: the options of `taskApi` from `quorate/http`, with the names of the module's types. */
  readonly api?: { readonly types: readonly string[]; readonly authorize: unknown; readonly [option: string]: unknown };
}

/** A handler in a `TaskModule`. Its input is `unknown` unless it is annotated. */
export type TaskModuleHandler = {
  // A method's parameters are bivariant, so a handler may declare any input.
  // oxlint-disable-next-line typescript/no-explicit-any -- only `any` is compatible with every checkpoint type in both directions
  handler(this: void, input: unknown, task: RunningTask<any>): unknown;
}["handler"];

/** The handlers of a `TaskModule`, keyed by the name of the task type, each alone or with its options. */
export interface TaskModuleHandlers {
  readonly [type: string]: // Every member mentions `batch`, so that its absence selects the types of the parameters.
    | (TaskModuleHandler & { readonly batch?: undefined })
    | (Omit<TaskWork, "handler" | "batch"> &
        (
          | { readonly handler: TaskModuleHandler; readonly batch?: undefined }
          | { readonly handler: (tasks: never, batch: BatchContext) => unknown; readonly batch: BatchOptions }
        ));
}

/**
 * The default export of a worker module: the handlers, or a function that creates them from the client. The function is
 * called before the worker claims any task. Each handler receives a `RunningTask`. The type argument has no effect.
 */
export type TaskModule<_Errors extends ListedErrors = ListedErrors> =
  TaskModuleHandlers | ((q: Quorate) => TaskModuleHandlers | Promise<TaskModuleHandlers>);
