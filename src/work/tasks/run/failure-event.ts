/** The `stepFailed` event of a task worker. */

/** Emitted when the function of a step has thrown or timed out, before that is stored. A replay does not emit it again. */
export interface TaskStepFailed {
  readonly type: string;
  readonly id: string;
  /** The name of the step. */
  readonly step: string;
  /** The step's own attempt, as in `step.attempt`. */
  readonly attempt: number;
  readonly reason: string;
  /** The thrown value itself, not a copy. */
  readonly error: unknown;
  /** Whether the step has another attempt of its own. If not, the handler gets the error, and the task may be retried. */
  readonly willRetry: boolean;
}
