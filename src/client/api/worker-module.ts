/**
 * What a file says that `quorate worker FILE` runs: which types of tasks, and who does them.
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

import type { StandardSchema } from "../work/tasks/schema.ts";
import type { TaskWorkerOptions } from "../work/tasks/task-worker.ts";
import type { TaskHandler, TaskOptions } from "../work/tasks/tasks.ts";
import type { Quorate } from "./quorate.ts";

/** Any handler: what it takes and keeps is its own business. */
export type AnyTaskHandler = TaskHandler<never, unknown, never>;

/** A handler, and how tasks of its type are worked on. */
export interface TaskWork extends TaskOptions, TaskWorkerOptions {
  readonly handler: AnyTaskHandler;
  /** Validates each input before the handler runs. */
  readonly schema?: StandardSchema;
}

/** By the types' names. */
export type TaskHandlers = Readonly<Record<string, AnyTaskHandler | TaskWork>>;

/** The default export: handlers, or what makes them of the program's hold on the store, before any task is taken. */
export type WorkerModule = TaskHandlers | ((q: Quorate) => TaskHandlers | Promise<TaskHandlers>);
