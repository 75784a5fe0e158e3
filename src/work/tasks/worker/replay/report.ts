import type { StepKind } from "../../format/task/record.ts";

/** A step, sleep, receive or call in a `ReplayReport`. */
export interface ReplayedStep {
  readonly kind: StepKind;
  readonly name: string;
  /** Counts the calls of this kind with this name, from 1. */
  readonly occurrence: number;
}

/** How a handler has followed the history of one task. */
export interface ReplayReport {
  readonly type: string;
  readonly id: string;
  /**
   * - `same`: it has reached every stored step that it must reach
   * - `changed`: it has skipped a stored step, or awaits a new one before the end of the history
   * - `failed`: it has thrown before that end, or cannot decode a stored value
   * - `inconclusive`: it has hung, snoozed, or needed a request that a replay does not send
   * - `empty`: the task has no step to check, so the handler was not called
   */
  readonly verdict: "same" | "changed" | "failed" | "inconclusive" | "empty";
  /** The stored steps that the handler has gone past without calling them. */
  readonly skipped: readonly ReplayedStep[];
  /** The stored steps beyond the point at which the replay had to stop. The handler may still reach them. */
  readonly unchecked: readonly ReplayedStep[];
  /** The calls that the history lacks. With `same`, they run beside stored steps, and may be in progress. */
  readonly wouldRun: readonly ReplayedStep[];
  /** Set for `failed` and `inconclusive`. */
  readonly reason?: string;
  /** What was thrown, if anything. */
  readonly error?: unknown;
}
