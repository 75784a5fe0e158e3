/** The marker of a task that has cleanup steps. Only a worker can complete the cancellation of such a task. */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { PATHS, type Step, type StepData, stepsIn } from "./step-format.ts";

export interface CleanupMarker {
  /** How many the handler has registered. It is 0 after a continuation, whose run may yet register some. */
  readonly count: number;
  /** The position after which all steps are cleanup steps. Set once a worker has acted on the cancellation. */
  readonly startedAfter?: number | undefined;
  /**
   * How many cleanup steps a legacy worker may have started, even without a record. They keep their own keys.
   * Such a worker omits this number when it acts on the cancellation.
   */
  readonly ownKeys?: number | undefined;
}

export function encodeCleanups({ count, startedAfter, ownKeys }: CleanupMarker): ByteString {
  return [count, startedAfter, ownKeys].join(" ").trimEnd();
}

export function decodeCleanups(stored: ByteString = "0"): CleanupMarker {
  const [count = 0, startedAfter, ownKeys] = stored.split(" ").map(Number);
  return { count, startedAfter, ownKeys };
}

/** Returns the cleanup steps that have failed for good. */
export function failedCleanupsIn(data: StepData): Step[] {
  const { startedAfter = Number.POSITIVE_INFINITY } = decodeCleanups(data.get(PATHS.cleanups));
  return stepsIn(data, { skipsDamaged: true }).filter(
    ({ state, started }) => state === "failed" && started > startedAfter,
  );
}
