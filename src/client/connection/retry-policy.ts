/** Retry delays: exponential backoff, with jitter to spread out simultaneous retries. */

import type { Random } from "../../environment.ts";
import { MISPLACED, nested, type Rule, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { delay, waitLimit } from "../../shared/arguments/times.ts";

/** Exponential backoff with jitter: attempt n is followed by 50-100% of `baseMs · factor^(n - 1)`, at most `maxMs`. */
export interface RetryOptions {
  /** Initial delay in ms. Default 1 s. */
  readonly baseMs?: number;
  /** Multiplier per attempt. Default 2. */
  readonly factor?: number;
  /** Maximum delay in ms. Default: 5 minutes, or `baseMs` if that is longer. */
  readonly maxMs?: number;
}

/** The hint for callers who put the number of attempts in the retry policy. */
const ATTEMPTS_HINT = "set attempts in the options of the queue, consumer group or task type";

export const RETRY: Spec<RetryOptions> = {
  baseMs: delay,
  factor: is.countLimit,
  maxMs: waitLimit,
};

const POLICY = nested<RetryOptions>({
  ...RETRY,
  [MISPLACED]: { attempts: ATTEMPTS_HINT, maxattempts: ATTEMPTS_HINT, retries: ATTEMPTS_HINT },
});

/** Validates a retry policy. Rejects `retry: false` and `retry: 0`, which would not turn retries off. */
export const retryPolicy: Rule = (value, call, name) => POLICY(value, call, name);

/** The default of `maxMs`, which must not shorten a given `baseMs`. */
export function defaultMaxMs(baseMs: number): number {
  return Math.max(300_000, baseMs);
}

/** Returns the delay in ms before the next attempt, after `attempt` failed attempts. */
export function retryDelayMs(
  { baseMs = 1_000, factor = 2, maxMs = defaultMaxMs(baseMs) }: RetryOptions,
  attempt: number,
  random: Random,
): number {
  // Cap the multiplier so that a `baseMs` of 0 gives 0: 0 * Infinity would be NaN.
  const delayMs = Math.min(maxMs, baseMs * Math.min(factor ** (attempt - 1), Number.MAX_VALUE));
  return delayMs / 2 + ((delayMs / 2) * random.uint32()) / 2 ** 32;
}
