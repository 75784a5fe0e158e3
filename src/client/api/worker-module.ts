/**
 * Types for the module that `quorate worker FILE` runs. The module maps task types to their handlers.
 *
 * @example
 * ```ts
 * import type { WorkerModule } from "quorate";
 *
 * export default {
 *   resize: async (file: string) => `${file}.small`,
 *   report: { handler: (year: number) => `report of ${year}`, concurrency: 2, runMs: 60_000 },
 * } satisfies WorkerModule;
 * ```
 */

import type { TaskContext } from "../work/tasks/steps/attempt-context.ts";
import type { StandardSchema } from "../work/tasks/store/schema.ts";
import type { TaskOptions } from "../work/tasks/tasks.ts";
import type { TaskWorkerOptions } from "../work/tasks/worker/task-worker.ts";
import type { Quorate } from "./quorate.ts";

/** A task handler with any input, result and checkpoint type. To use steps, declare its context as `WorkflowContext`. */
export type AnyTaskHandler = {
  // A method's parameters are bivariant, so a handler may ask for more, and programs can still call one with a `TaskContext`.
  // oxlint-disable-next-line typescript/no-explicit-any -- only `any` is compatible with every checkpoint type in both directions
  handler(this: void, input: never, context: TaskContext<any>): unknown;
}["handler"];

/** A task handler together with the task and worker options for its task type. */
export interface TaskWork extends TaskOptions, TaskWorkerOptions {
  readonly handler: AnyTaskHandler;
  /** Validates each input before the handler runs. */
  readonly schema?: StandardSchema;
}

/** Task handlers, keyed by the name of the task type. */
export type TaskHandlers = Readonly<Record<string, AnyTaskHandler | TaskWork>>;

/**
 * The default export of a worker module: the handlers, or a function that creates them from the client. The function is
 * called before the worker claims any task.
 */
export type WorkerModule = TaskHandlers | ((q: Quorate) => TaskHandlers | Promise<TaskHandlers>);
