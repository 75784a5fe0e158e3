/** The option `steps` of a task type. */
import { addedLater, MISPLACED, type Rule, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { delay } from "../../../../shared/arguments/times.ts";
import { type HandlerRetry, handlerRetry } from "../../handler-retry.ts";

/** Options for all steps of a task type; see `TaskStepOptions`. A step's own option wins. */
export interface TaskStepDefaults {
  /**
   * With `"inherit"`, each step has its task's `attempts` and `retry`, so a task with `attempts: 1` repeats no step.
   * From `defaults: "0.6"` on, the default is `"inherit"`.
   */
  readonly attempts?: number | "inherit";
  /** The backoff between a step's attempts. */
  readonly retry?: HandlerRetry;
  /** Returns whether an error is worth another attempt. */
  retryIf?(this: void, error: unknown): boolean;
  /** Timeout of each attempt of a step, in ms; default: none. */
  readonly timeoutMs?: number;
  /**
   * Stores each step's start before its function runs; default false.
   * From `defaults: "0.6"` on, the default is `true`.
   */
  readonly recordStart?: boolean;
  /**
   * A backoff of up to this many ms does not suspend the task, so a limiter around the step gets its slot back. The worker
   * runs other tasks meanwhile. Default: 0, with which a backoff of more than a second suspends the task.
   * From `defaults: "0.6"` on, the default is `300000`.
   * From `defaults: "0.7"` on, the default is `1000`.
   * From `defaults: "0.8"` on, the default is `300000`.
   */
  readonly localBackoffMs?: number;
  /**
   * Treats a step's retry like a task's: it obeys rates and pauses, and its backoff keeps the `perKey` slot but frees those
   * of `perType` and a `SharedLimit`. Where one of these applies, even a backoff within `localBackoffMs` suspends the task,
   * so acquire limiters inside the step. Default: false.
   * From `defaults: "0.7"` on, the default is `true`.
   */
  readonly retryWithinLimits?: boolean;
}

const attempts: Rule = (value, call, name) => (value === "inherit" ? value : is.countLimit(value, call, name));

export const STEP_DEFAULTS: Spec<TaskStepDefaults> = {
  attempts,
  retry: handlerRetry,
  retryIf: is.callback,
  timeoutMs: is.positiveLimit,
  recordStart: is.boolean,
  localBackoffMs: delay,
  retryWithinLimits: addedLater(is.boolean),
  [MISPLACED]: { runms: "use timeoutMs", backoff: "use retry" },
};
