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
