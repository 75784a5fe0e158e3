/** Lets a handler fail its task or message for good. */
import { matchAcrossCopies } from "../../errors.ts";

/**
 * Marks a `NonRetryableError`. It is a global symbol because `quorate worker` and its handlers can load different
 * copies of the package.
 */
const NON_RETRYABLE = Symbol.for("quorate.nonRetryable");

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

export function isNonRetryableError(thrown: unknown): boolean {
  try {
    return NON_RETRYABLE in Object(thrown);
  } catch {
    // A revoked proxy throws on any access.
    return false;
  }
}

/** Gives an error of another class the effect of a `NonRetryableError`. */
export function markNonRetryable(error: unknown): void {
  Object.defineProperty(error, NON_RETRYABLE, { value: true });
}
