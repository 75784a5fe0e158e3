/** Combines a step's options with those of its task type, and applies `retryIf`. */

import { reasonOf } from "../../../client/context/error-message.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { HandlerRetry } from "../../handlers/handler-retry.ts";
import type { TaskStepDefaults } from "../store/options/step-defaults.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { TaskStepOptions } from "./workflow-context.ts";

const DEFAULT_ATTEMPTS = 5;
/** From this many failures, a step with its task's attempts is reported. */
const MANY_FAILURES = 10;

/** A type's `steps` and `retry`, with the attempts of one task. */
export interface StepPolicy {
  readonly steps: TaskStepDefaults;
  readonly attempts: number;
  readonly retry: HandlerRetry;
}

export interface ResolvedStepOptions extends TaskStepOptions {
  readonly inheritsAttempts?: boolean;
}

/** The result lacks `attempts` if only the task's next attempt repeats the step. */
export function stepOptionsOf(task: StepPolicy, own: TaskStepOptions = {}): ResolvedStepOptions {
  const { attempts, ...options } = { ...task.steps, ...own };
  if (attempts === "inherit" && task.attempts > 1) {
    return { retry: task.retry, ...options, attempts: task.attempts, inheritsAttempts: true };
  }
  if (typeof attempts === "number") return { ...options, attempts };
  return own.retry === undefined ? options : { ...options, attempts: DEFAULT_ATTEMPTS };
}

/** A cleanup step is retried even in a task with one attempt, unless its own options say otherwise. */
export function cleanupOptionsOf(task: StepPolicy, own: TaskStepOptions): ResolvedStepOptions {
  const options = stepOptionsOf({ ...task, attempts: Math.max(DEFAULT_ATTEMPTS, task.attempts) }, own);
  return { ...options, attempts: own.attempts ?? Math.max(DEFAULT_ATTEMPTS, options.attempts ?? 0) };
}

/** Never throws. A predicate that fails must neither replace the step's error nor cause a compensation. */
export function isWorthRetrying(
  typeContext: TaskTypeContext,
  name: string,
  { retryIf }: TaskStepOptions,
  thrown: unknown,
): boolean {
  if (retryIf === undefined) return true;
  try {
    const verdict: unknown = retryIf(thrown);
    if (!(verdict instanceof Promise)) return Boolean(verdict);
    verdict.catch(() => undefined);
    warn(typeContext, "retryIf", name, "is retried, because retryIf returned a promise; return true or false");
  } catch (error) {
    const problem = `is retried, because retryIf threw: ${reasonOf(error)}; return true or false for every error`;
    warn(typeContext, "retryIf", name, problem);
  }
  return true;
}

/** A task's own failed attempts are logged, so those that its steps have taken over must not continue in silence. */
export function reportInheritedRetry(
  typeContext: TaskTypeContext,
  name: string,
  failures: number,
  thrown: unknown,
): void {
  if (failures < MANY_FAILURES) return;
  const problem = `has failed ${failures} times, and continues with its task's attempts: ${reasonOf(thrown)}; if that error is permanent, set retryIf or steps.attempts`;
  warn(typeContext, "many failures", name, problem);
}

export function warnDeferredRetry({ type, store }: TaskTypeContext, taskId: string, name: string): void {
  const message =
    `task ${JSON.stringify(type)}: the next attempt of the step ${JSON.stringify(name)} in the task ${JSON.stringify(taskId)} ` +
    "is overdue. Under a rate or a pause it needs a new run, which waits for the handler's other work. If that work " +
    "waits for this step, or takes too long, move it into a child task, or set steps.retryWithinLimits to false";
  logOf(store.clock).warnOnce(message, "QUORATE_NO_PROGRESS", `deferred retry in task ${type}`, {
    taskType: type,
    taskId,
  });
}

function warn({ type, store }: TaskTypeContext, topic: string, name: string, problem: string): void {
  const message = `task ${JSON.stringify(type)}: the step ${JSON.stringify(name)} ${problem}`;
  logOf(store.clock).warnOnce(message, "QUORATE_STEP_ERROR", `${topic} in task ${type}`, { taskType: type });
}
