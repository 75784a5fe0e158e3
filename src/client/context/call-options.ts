/** Cancellation and timeout options, the last parameter of most calls. */
export interface CallOptions {
  /** Cancels the call. A write that was already sent may have been applied, and rejects with `OUTCOME_UNKNOWN`. */
  readonly signal?: AbortSignal;
  /** Timeout in ms from the start of the call. If it is omitted, requests to the store use the store's timeout. */
  readonly timeoutMs?: number;
}
