/** Lets a handler fail its task or message for good. */

import { markNonRetryable } from "../../client/context/non-retryable-mark.ts";
import { matchAcrossCopies } from "../../errors.ts";

export { isNonRetryableError, markNonRetryable } from "../../client/context/non-retryable-mark.ts";

/** Throw this from a handler to fail its task, or dead-letter its message, without using the remaining attempts. */
export class NonRetryableError extends Error {
  static {
    matchAcrossCopies(this, "NonRetryableError");
  }

  override name = "NonRetryableError";

  constructor(message?: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    markNonRetryable(this);
  }
}
