/** The plan of the workload for durable steps (`quorate simulate --steps`). */
import type { RunCacheLimits } from "../../../work/tasks/worker/shared/run-cache.ts";

export const SCENARIOS = [
  "retries",
  "deadline",
  "cleanup",
  "patch",
  "heldSlot",
  "race",
  "failedCleanup",
  "continuation",
  "spawn",
  "publish",
  "stream",
  "request",
  "errorClass",
  "lockedSteps",
  "repair",
  "bulkCancellation",
] as const;

export type ScenarioName = (typeof SCENARIOS)[number];

export interface StepsPlan {
  /** The fixed workflows that run if the plan has the operation `scenarios`. */
  readonly scenarios: readonly ScenarioName[];
  /** The most workflows that are unfinished at a time, not counting their children. */
  readonly atOnce: number;
  /** The number of tasks of each type that a worker runs concurrently. */
  readonly capacity: number;
  readonly eagerStart: boolean;
  /** The `SharedLimit` of all workers of a process. */
  readonly totalConcurrency?: number;
  readonly attempts: number;
  /** The option of the scripts' task types. */
  readonly localBackoffMs?: number;
  /** The fraction of steps that throw. */
  readonly failing: number;
  /** The fraction of workflows in which a task is cancelled. Children are purged in proportion to it. */
  readonly cancelling: number;
  /** The fraction of actions that rewind or wake a workflow, once it has reached the step. Absent in the plans of earlier releases. */
  readonly rewinding?: number;
  /** Limits with which workers cache even short runs, and evict some. Default: those of production. */
  readonly runCache?: RunCacheLimits;
  /** Whether the receives that a script makes one after another have the same name. Default: each has its own. */
  readonly sharesMessageName?: boolean;
  /** The fraction of tasks that have the limit key. */
  readonly keyed: number;
  /** The fraction of operations that debounce, purge, schedule or transactionally submit a task. */
  readonly featureShare: number;
  /** The longest sleep or timeout. */
  readonly waitMs: number;
  /** Bytes of padding in some results. */
  readonly ballast: number;
  /** The error of each client's wall clock. */
  readonly wallShiftsMs: readonly number[];
}
