/** Retry delays: exponential backoff, with jitter to spread out simultaneous retries. */

import type { Random } from "../../environment.ts";
import { MISPLACED, nested, olderNameOf, type Rule, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { delay } from "../../shared/arguments/times.ts";

/** Exponential backoff with jitter: attempt n is followed by 50-100% of `baseMs · factor^(n - 1)`, at most `maxMs`. */
export interface RetryOptions {
  /** Initial delay in ms. Default 1 s. */
  readonly baseMs?: number;
  /** Multiplier per attempt. Default 2. */
  readonly factor?: number;
  /** Maximum delay in ms. Default 5 minutes. */
  readonly maxMs?: number;
  /** @deprecated Use `maxMs`. This older name stays. */
  readonly mostMs?: number;
}

declare enum SecondKey {
  maxMs = "maxMs",
}

/**
 * An optional `maxMs` that `Pick` finds and `Required` does not demand: TypeScript does not enumerate a property that two
 * key types have declared. Programs of 0.2 pick it, and programs of 0.1 omit it from `Required<RetryPolicy>`.
 */
// oxlint-disable-next-line typescript/no-explicit-any -- programs of 0.3 read it as if it were required
type UnlistedMaxMs = { readonly [Name in "maxMs" | SecondKey.maxMs]?: any };

/**
 * Older name of `RetryOptions`, without the type check of `maxMs` and of unknown names, so that `Required<RetryPolicy>`
 * accepts the fields of both 0.1 and 0.2.
 * @deprecated Use `RetryOptions`. This type stays.
 */
export interface RetryPolicy extends Omit<RetryOptions, "maxMs">, UnlistedMaxMs {
  // oxlint-disable-next-line typescript/no-explicit-any -- interfaces and classes are assignable only to an index signature of `any`
  readonly [name: string]: any;
}

/** The hint for callers who put the number of attempts in the retry policy. */
const ATTEMPTS_HINT = "set attempts in the options of the queue, consumer group or task type";

export const RETRY: Spec<RetryOptions> = {
  baseMs: delay,
  factor: is.countLimit,
  maxMs: delay,
  mostMs: olderNameOf("maxMs"),
};

const POLICY = nested<RetryOptions>({
  ...RETRY,
  [MISPLACED]: { attempts: ATTEMPTS_HINT, maxattempts: ATTEMPTS_HINT, retries: ATTEMPTS_HINT },
});

/** Validates a retry policy. Rejects `retry: false` and `retry: 0`, which would not turn retries off. */
export const retryPolicy: Rule = (value, call, name) => POLICY(value, call, name);

/** Returns the delay in ms before the next attempt, after `attempt` failed attempts. */
export function retryDelayMs(
  { baseMs = 1_000, factor = 2, maxMs = 300_000 }: RetryOptions,
  attempt: number,
  random: Random,
): number {
  // Cap the multiplier so that a `baseMs` of 0 gives 0: 0 * Infinity would be NaN.
  const delayMs = Math.min(maxMs, baseMs * Math.min(factor ** (attempt - 1), Number.MAX_VALUE));
  return delayMs / 2 + ((delayMs / 2) * random.uint32()) / 2 ** 32;
}
