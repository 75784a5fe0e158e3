/** The marker of a task that has cleanup steps. Only a worker can complete the cancellation of such a task. */
import type { ByteString } from "../../../../../shared/wire/kv.ts";
import { PATHS, type Step, type StepData, stepsIn } from "./step-format.ts";

export interface CleanupMarker {
  /** How many the handler has registered. It is 0 after a continuation, whose run may yet register some. */
  readonly count: number;
  /** The position after which all steps are cleanup steps. Set once a worker has acted on the cancellation. */
  readonly startedAfter?: number | undefined;
}

export function encodeCleanups({ count, startedAfter }: CleanupMarker): ByteString {
  return startedAfter === undefined ? `${count}` : `${count} ${startedAfter}`;
}

export function decodeCleanups(stored: ByteString = "0"): CleanupMarker {
  const [count = 0, startedAfter] = stored.split(" ").map(Number);
  return { count, startedAfter };
}

/** Returns the cleanup steps that have failed for good. */
export function failedCleanupsIn(data: StepData): Step[] {
  const { startedAfter = Number.POSITIVE_INFINITY } = decodeCleanups(data.get(PATHS.cleanups));
  return stepsIn(data, { skipsDamaged: true }).filter(
    ({ state, started }) => state === "failed" && started > startedAfter,
  );
}
