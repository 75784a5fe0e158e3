/** The time that a closing client gives the application's running code: handlers, saga steps and holders' callbacks. */

/** Lets code end that has itself caused the close, or that returns as soon as it is aborted. */
export const SHORT_GRACE_MS = 100;
/** For code that cannot be stopped at once, or repeated. */
export const LONG_GRACE_MS = 2_000;

/** Returns the grace period of a `close()`, which leaves half of its timeout for the store. */
export function graceMsOf({ timeoutMs = Number.POSITIVE_INFINITY }: { readonly timeoutMs?: number }): number {
  return Math.min(LONG_GRACE_MS, timeoutMs / 2);
}
