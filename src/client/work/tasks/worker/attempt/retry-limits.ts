/** Tells a run which limits its steps' retries must obey (`steps.retryWithinLimits`), and whether it holds a slot of one. */
import type { RetryLimits } from "../../run/run-parts.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";

/** Returns undefined if the type turns that option off. */
export function retryLimitsOf(worker: TaskWorkerParts, key: string | undefined): RetryLimits | undefined {
  const { steps, perType, sharedSlots, consumer, overrides } = worker;
  if (steps.retryWithinLimits !== true) return undefined;
  return {
    blocksOthers: sharedSlots !== undefined || perType?.concurrency !== undefined,
    needsNewRun: () => {
      if (perType?.rate !== undefined || consumer.isQueuePaused) return true;
      if (key === undefined) return false;
      const { rate, pausedUntil } = overrides.limitsOf(key);
      return rate !== undefined || pausedUntil !== undefined;
    },
  };
}

export function holdsLimitSlot({ perType, sharedSlots, overrides }: TaskWorkerParts, key: string | undefined): boolean {
  if (sharedSlots !== undefined || perType?.concurrency !== undefined) return true;
  return key !== undefined && overrides.limitsOf(key).concurrency !== undefined;
}

/** Whether a concurrency or rate limit applies to the task. */
export function isLimited(worker: TaskWorkerParts, key: string | undefined): boolean {
  if (holdsLimitSlot(worker, key) || worker.perType?.rate !== undefined) return true;
  return key !== undefined && worker.overrides.limitsOf(key).rate !== undefined;
}
