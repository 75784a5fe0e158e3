import { badValue } from "../../../shared/arguments/check.ts";

/** Options for `RateLimiter`. */
export interface RateLimiterOptions {
  /** The most that a window admits: the number of calls, or the sum of their costs. */
  readonly limit: number;
  /**
   * Minimum window length in ms, rounded up to whole seconds.
   *
   * If limiters with one name differ in it, a request counts in each of their windows, and is denied while any is full.
   * If `limit` differs too, the other limiter's window is full at the higher limit. A name has at most 16 open windows;
   * a request that needs another is denied.
   */
  readonly windowMs: number;
}

/** Other limiters take the cost as an argument. `checkOptions` would ignore it as an index, and the call would count 1. */
export function refuseBareCost(call: string, options: unknown): void {
  if (typeof options === "number") throw badValue(options, call, "options", `give a cost as { cost: ${options} }`);
}
