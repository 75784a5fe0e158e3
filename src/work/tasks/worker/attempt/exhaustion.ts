/** Says why a worker has found a task without an attempt left, as far as the task's history tells. */

import type { AttemptFailure } from "../../format/task/task-error.ts";

/** @param made all of its attempts, which can exceed `limit` because each stored step renews them */
export function describeExhaustion(errors: readonly AttemptFailure[], made: number, limit: number): string {
  const lost = errors.filter(({ error }) => error.code === "ATTEMPT_LOST");
  // A deploy has lowered the limit, or a legacy record has no errors.
  if (lost.at(-1)?.attempt !== made) return `it has no attempt left: it has used ${made}, and the limit is ${limit}`;
  const which = made === 1 ? "its only attempt" : `${lost.length === made ? "each" : "the last"} of ${made} attempts`;
  return `its worker crashed or stalled in ${which}, or lost contact with the store`;
}
