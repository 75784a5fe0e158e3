/** The `retry` option of task types and processors: a retry policy, or a function that computes each delay. */

import { type RetryOptions, retryDelayMs, retryPolicy } from "../../client/connection/retry-policy.ts";
import { reasonOf } from "../../client/context/error-message.ts";
import type { Clock, Environment } from "../../environment.ts";
import type { Rule } from "../../shared/arguments/check.ts";
import { delay } from "../../shared/arguments/times.ts";
import { logOf } from "../../shared/arguments/warning.ts";

/**
 * Custom backoff: returns the delay in ms before the next attempt. `attempt` is the one that failed, starting at 1. If
 * the function throws or returns an invalid delay, the default policy applies, with a warning.
 */
export type RetryFunction = (attempt: number, error: unknown) => number;

/** The `retry` option of a handler. A policy's fields can be read from either form. */
export type HandlerRetry = RetryOptions | (RetryFunction & { readonly [Name in keyof RetryOptions]?: never });

export const handlerRetry: Rule = (value, call, name) =>
  typeof value === "function" ? value : retryPolicy(value, call, name);

/** Returns the delay in ms after a failed attempt. Never throws. */
export function handlerRetryDelayMs(
  retry: HandlerRetry,
  attempt: number,
  error: unknown,
  { clock, random }: Pick<Environment, "clock" | "random">,
): number {
  if (typeof retry !== "function") return retryDelayMs(retry, attempt, random);
  try {
    const delayMs: unknown = retry(attempt, error);
    // An async function's rejection would otherwise end the process.
    Promise.resolve(delayMs).catch(() => undefined);
    return delay(delayMs, "retry", "the result") as number;
  } catch (problem) {
    warnBadDelay(clock, problem, String(retry));
    return retryDelayMs({}, attempt, random);
  }
}

/** Warns once for each `source` that the default backoff replaces its delay. */
export function warnBadDelay(clock: Clock, problem: unknown, source: string): void {
  logOf(clock).warnOnce(
    `a handler's retry delay could not be used, so the default backoff applies: ${reasonOf(problem)}`,
    "QUORATE_BAD_RETRY_DELAY",
    `retry delay of ${source}`,
  );
}
