/** The option `steps` of a task type. */
import { MISPLACED, type Rule, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { waitLimit } from "../../../../shared/arguments/times.ts";
import { type HandlerRetry, handlerRetry } from "../../../handlers/handler-retry.ts";

/** Options for all steps of a task type; see `TaskStepOptions`. A step's own option wins. */
export interface TaskStepDefaults {
  /** With `"inherit"` (default), each step has its task's `attempts` and `retry`, so a task with `attempts: 1` repeats no step. */
  readonly attempts?: number | "inherit";
  /** The backoff between a step's attempts. */
  readonly retry?: HandlerRetry;
  /** Returns whether an error is worth another attempt. */
  retryIf?(this: void, error: unknown): boolean;
  /** Timeout of each attempt of a step, in ms; default: none. */
  readonly timeoutMs?: number;
  /** Stores each step's start before its function runs; default true. */
  readonly recordStart?: boolean;
  /**
   * A backoff of up to this many ms does not suspend the task, so a limiter around the step gets its slot back. The worker
   * runs other tasks meanwhile. With 0, a backoff of more than a second suspends the task. Default: 300,000.
   */
  readonly localBackoffMs?: number;
  /**
   * Treats a step's retry like a task's: it obeys rates and pauses, and its backoff keeps the `perKey` slot but frees those
   * of `perType` and a `SharedLimit`. Where one of these applies, even a backoff within `localBackoffMs` suspends the task,
   * so acquire limiters inside the step. Default: true.
   *
   * With false, while a step's service fails:
   * - The step's further attempts count toward no `rate`, so the service can get many times its limit.
   * - Pausing the type or the key does not stop them, and tasks can fail during the pause. To stop them, pause the type,
   *   and then drain and restart its workers.
   * - Waiting tasks keep their slots of `perType.concurrency` and of a `SharedLimit`, which can stop healthy tasks, even
   *   of other types.
   * - `unavailable()` in a step rejects the handler's pending calls, so `catch` and `finally` run although the task
   *   continues later.
   * - A backoff beyond `localBackoffMs` frees the `perKey` slot, so the key's next task can overtake this one.
   *
   * Even with true, retries bypass rates and pauses after the task's `tx.complete()`, and while `retry()` restores the
   * order of steps that share a name.
   */
  readonly retryWithinLimits?: boolean;
}

export const DEFAULT_STEPS: TaskStepDefaults = {
  attempts: "inherit",
  recordStart: true,
  // The `maxMs` of the default retry policy.
  localBackoffMs: 300_000,
  retryWithinLimits: true,
};

const attempts: Rule = (value, call, name) => (value === "inherit" ? value : is.countLimit(value, call, name));

export const STEP_DEFAULTS: Spec<TaskStepDefaults> = {
  attempts,
  retry: handlerRetry,
  retryIf: is.callback,
  timeoutMs: is.positiveLimit,
  recordStart: is.boolean,
  localBackoffMs: waitLimit,
  retryWithinLimits: is.boolean,
  [MISPLACED]: { runms: "use timeoutMs", backoff: "use retry" },
};
