/** Tells a run which limits its waits and its steps' retries (`steps.retryWithinLimits`) must obey. */
import type { RetryLimits } from "../../run/run-parts.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";

/** Returns undefined if the type turns that option off. */
export function retryLimitsOf(worker: TaskWorkerParts, key: string | undefined): RetryLimits | undefined {
  const { steps, perType, sharedSlots } = worker;
  if (steps.retryWithinLimits !== true) return undefined;
  return {
    blocksOthers: sharedSlots !== undefined || perType?.concurrency !== undefined,
    needsNewRun: () => hasRateOrPause(worker, key),
  };
}

/** Only the start of a run passes their checks. */
export function hasRateOrPause({ perType, consumer, overrides }: TaskWorkerParts, key: string | undefined): boolean {
  if (perType?.rate !== undefined || consumer.isQueuePaused) return true;
  if (key === undefined) return false;
  const { rate, pausedUntil } = overrides.limitsOf(key);
  return rate !== undefined || pausedUntil !== undefined;
}

export function holdsLimitSlot({ perType, sharedSlots, overrides }: TaskWorkerParts, key: string | undefined): boolean {
  if (sharedSlots !== undefined || perType?.concurrency !== undefined) return true;
  return key !== undefined && overrides.limitsOf(key).concurrency !== undefined;
}
