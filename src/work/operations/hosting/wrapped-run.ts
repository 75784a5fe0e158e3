/** What a wrapper such as `httpHandler` may know of the run that has called it, and how it refuses that run. */

import type { StepScope } from "../../../client/context/guesses/step-scope.ts";
import { runRefused } from "../../tasks/format/ambiguity.ts";
import { TASK_INFO, type TaskInfo } from "../../tasks/format/task/task-info.ts";
import type { RunningTask } from "../../tasks/run/workflow-context.ts";
import type { Attempt } from "../../tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../tasks/worker/attempt/handler-context.ts";
import { runIdOf } from "../../tasks/worker/attempt/run-id.ts";

/** An attempt of a step that may have called the wrapper. */
export type Caller = Pick<StepScope, "state">;

export class WrappedRun {
  readonly #task: RunningTask;
  /** A context that no worker has created, such as a mock, has none of these members. */
  readonly #attempt: Partial<Attempt<unknown>>;

  constructor(task: RunningTask) {
    this.#task = task;
    this.#attempt = attemptOf(task) as Partial<Attempt<unknown>>;
  }

  /** The same object for all contexts of one run. */
  get identity(): object {
    return this.#attempt;
  }

  /** The same in every attempt and `retry()` of one submission. Undefined for a mock. */
  get submissionId(): string | undefined {
    return runIdOf(this.#attempt);
  }

  /** The `key` that was passed to `submit`. */
  get key(): string | null {
    return (Reflect.get(this.#task, TASK_INFO) as TaskInfo | undefined)?.key ?? null;
  }

  get possibleCallers(): readonly Caller[] {
    return this.#attempt.steps?.functions.possibleCallers ?? [];
  }

  /** @throws QuorateError `INVALID_ARGUMENT` inside a step that runs for the first time, after it has ended the run */
  refuseInNewStep(message: (step: string) => string): void {
    this.#attempt.steps?.refusals.refuseInNewStep(message);
  }

  /** @throws QuorateError `INVALID_ARGUMENT`, after it has ended the run */
  refuse(message: string): never {
    const [attempt, error] = [this.#attempt, runRefused(message)];
    if (!attempt.steps) attempt.abort?.(error);
    else if (!attempt.steps.isClosed) attempt.steps.onError(error);
    throw error;
  }
}
