/** What a handler can read about its task's submission. */
import type { TaskLabels } from "./labels.ts";

/** The result of `task.info()`. */
export interface TaskInfo {
  /** The `key` that was passed to `submit`, or null. */
  readonly key: string | null;
  /** The task's own labels and those that it has inherited. Empty if it has none. */
  readonly labels: TaskLabels;
  readonly priority: number;
  /** In Unix milliseconds, by the producer's clock. */
  readonly submittedAt: number;
  /**
   * Only for the task of a schedule: when its occurrence was due, or when it was triggered, in Unix milliseconds. It is
   * the same in a late run, after `retry()` and after `continueWith`.
   */
  readonly scheduledAt?: number;
  /**
   * The task's own `attempts`, or else the worker's. A step that succeeds renews the attempts, so in a workflow
   * `task.attempt` can exceed it.
   */
  readonly maxAttempts: number;
}

/** Holds a context's `TaskInfo` for `isolated()`, which may get a spread, or a context with the application's own `info`. */
export const TASK_INFO: unique symbol = Symbol.for("quorate.taskInfo");
