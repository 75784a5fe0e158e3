/** When something that failed is tried again: exponential, with jitter, so that not all come at once. */

import type { Random } from "../../environment.ts";
import { MISPLACED, nested, olderNameOf, type Rule, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { delay } from "../../shared/arguments/times.ts";

/** Exponential backoff with jitter: attempt n is followed by 50-100% of `baseMs · factor^(n - 1)`, at most `maxMs`. */
export interface RetryPolicy {
  /** Initial delay in ms. Default 1 s. */
  readonly baseMs?: number;
  /** Multiplier per attempt. Default 2. */
  readonly factor?: number;
  /** Maximum delay in ms. Default 5 minutes. */
  readonly maxMs?: number;
  /** Older name of `maxMs`. */
  readonly mostMs?: number;
}

/** Where the number of attempts is not part of the policy. */
const ATTEMPTS_HINT = "set attempts in the options of the queue, consumer group or task type";

export const RETRY: Spec<RetryPolicy> = {
  baseMs: delay,
  factor: is.countLimit,
  maxMs: delay,
  mostMs: olderNameOf("maxMs"),
};

const POLICY = nested<RetryPolicy>({
  ...RETRY,
  [MISPLACED]: { attempts: ATTEMPTS_HINT, maxattempts: ATTEMPTS_HINT, retries: ATTEMPTS_HINT },
});

/** Rejects `retry: false` and `retry: 0`, which would not turn retries off. */
export const retryPolicy: Rule = (value, call, name) => POLICY(value, call, name);

/** Milliseconds until the next attempt after `attempt` of them. */
export function retryDelayMs(
  { baseMs = 1_000, factor = 2, maxMs = 300_000 }: RetryPolicy,
  attempt: number,
  random: Random,
): number {
  // Of no pause at all the most endless growth makes none.
  const delayMs = Math.min(maxMs, baseMs * Math.min(factor ** (attempt - 1), Number.MAX_VALUE));
  return delayMs / 2 + ((delayMs / 2) * random.uint32()) / 2 ** 32;
}
