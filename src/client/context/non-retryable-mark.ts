/** Marks the errors after which a task or message gets no further attempt. */
import { hasCode, isError } from "../../errors.ts";

/**
 * Marks a `NonRetryableError`. It is a global symbol because `quorate worker` and its handlers can load different
 * copies of the package.
 */
const NON_RETRYABLE = Symbol.for("quorate.nonRetryable");

/** Causes can form a cycle. */
const MAX_CAUSES = 16;

export function isNonRetryableError(thrown: unknown): boolean {
  try {
    return NON_RETRYABLE in Object(thrown) || hasLostBranch(thrown);
  } catch {
    // A revoked proxy throws on any access.
    return false;
  }
}

/** The rest of such a transaction has committed, so no error that wraps its failure may cause another attempt. */
function hasLostBranch(thrown: unknown): boolean {
  for (let next = thrown, depth = 0; isError(next) && depth < MAX_CAUSES; next = next.cause, depth++) {
    if (hasCode(next, "BRANCH_LOST")) return true;
  }
  return false;
}

/** Gives an error of another class the effect of a `NonRetryableError`. */
export function markNonRetryable(error: unknown): void {
  Object.defineProperty(error, NON_RETRYABLE, { value: true });
}
