/**
 * So many in a window of time, all programs together.
 *
 *     rate/<name>//window     on a lease as long as a window: how many came in it, in decimal; gone when it is over
 *
 *     no window ──(first comes: grants a lease)──▶ 1 ──▶ 2 ──▶ … ──▶ limit: no more ──(the lease ends)──▶ no window
 *
 * Time is the store's alone: no clock of a program counts. Promises: never more than `limit` in one window, which is at
 * least as long as asked for.
 *
 * Does not promise: that a window is not longer: the store grants whole seconds and may raise short ones, and a change of
 * leader begins leases anew. Its length where the first who came lost the store just then. Evenness: twice the limit may
 * come around the border of two windows. What was let in and whose answer was lost counts: never too many, perhaps too few.
 *
 * How it fails: `OUTCOME_UNKNOWN` when an answer is lost: it may have been counted; do not go on.
 */

import { checkOptions, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { hasCode, OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { comparison, putOp, rangeRequest } from "../kv/requests.ts";
import { parseCounterValue } from "./counter.ts";
import { WaitQueue } from "./wait-queue.ts";

/** Options for `RateLimiter`. */
export interface RateLimiterOptions {
  /** Maximum number of acquisitions per window. */
  readonly limit: number;
  /** Minimum window length in ms, rounded up to whole seconds. */
  readonly windowMs: number;
}

export const RATE_LIMITER: Spec<RateLimiterOptions> = {
  limit: required(is.integer(1)),
  windowMs: required(is.positiveDuration),
};

/**
 * A fixed-window rate limiter, shared by all clients and timed by the store. It is not fair and allows bursts. Use it
 * for expensive operations rather than for every request.
 */
export class RateLimiter {
  readonly name: string;
  readonly limit: number;
  readonly #store: Store;
  readonly #ttlSeconds: number;
  readonly #key: ByteString;
  readonly #description: string;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name, `limit` or `windowMs` is invalid */
  constructor(store: Store, name: string, options: RateLimiterOptions) {
    const { limit, windowMs } = checkOptions("rateLimiter", options, RATE_LIMITER);
    this.name = name;
    this.limit = limit;
    this.#store = store;
    this.#ttlSeconds = Math.ceil(windowMs / 1_000);
    this.#key = `${namePrefix("rate", name)}window`;
    this.#description = describeNamed("rate limiter", name);
  }

  /** Takes a slot in the current window without waiting. Returns false if the limit is reached. */
  async tryAcquire(options?: CallOptions): Promise<boolean> {
    options = checkOptions("rateLimiter.tryAcquire", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, { ...tryOnceIfZeroTimeout(options), label: this.#description });
    return (await this.#tryOnce(ctx)).admitted;
  }

  /** Waits for a slot. Waiters are not served in order. */
  async acquire(options?: CallOptions): Promise<void> {
    options = checkOptions("rateLimiter.acquire", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, { ...tryOnceIfZeroTimeout(options), label: this.#description });
    const waitQueue = new WaitQueue(this.#store, this.#key, this.#description);
    for (;;) {
      const { admitted, revision } = await this.#tryOnce(ctx);
      if (admitted) return;
      await waitQueue.waitForDeletion(this.#key, revision, ctx);
    }
  }

  /** @returns the revision at which the window was full */
  async #tryOnce(ctx: OperationContext): Promise<{ readonly admitted: boolean; readonly revision: number }> {
    const backoff = new Backoff(this.#store.random);
    for (;;) {
      const { kvs, header } = await ctx.race(this.#store.range(rangeRequest(this.#key), ctx.callOptions()));
      const window = kvs[0] ?? null;
      const count = parseCounterValue(window?.value ?? null, this.#description);
      if (count >= this.limit) return { admitted: false, revision: header.revision };
      if (await this.#tryIncrement(window, count + 1n, ctx)) return { admitted: true, revision: header.revision };
      await ctx.sleep(backoff.next());
    }
  }

  /** Counts one in a window that is as it was seen, or in a new one. Returns whether it was so still. */
  async #tryIncrement(window: KeyValue | null, count: bigint, ctx: OperationContext): Promise<boolean> {
    const store = this.#store;
    const lease = window?.lease ?? (await ctx.race(store.grantLease(this.#ttlSeconds, 0n, ctx.callOptions()))).id;
    let counted = false;
    try {
      const compare = [comparison(this.#key, { modRevision: window?.modRevision ?? 0 })];
      const request = { compare, success: [putOp(this.#key, `${count}`, lease)], failure: [] };
      // Its signal goes with the call, so that what has left and is given up is told as of unknown outcome.
      counted = (await store.txn(request, ctx.callOptions())).succeeded;
      if (counted && window === null) await this.#startWindow(lease, ctx);
      return counted;
    } catch (error) {
      counted = hasCode(error, "OUTCOME_UNKNOWN");
      // The window is over.
      if (hasCode(error, "LEASE_NOT_FOUND")) return false;
      // It never left: then its end is that of the wait.
      if (hasCode(error, "ABORTED")) ctx.throwIfDone();
      throw error;
    } finally {
      // A lease on which nothing hangs would end by itself.
      if (!counted && window === null) store.revokeLease(lease).catch(() => undefined);
    }
  }

  /** The lease has run since it was granted, the window begins only now. */
  async #startWindow(lease: LeaseId, ctx: OperationContext): Promise<void> {
    try {
      await this.#store.keepLeaseAlive(lease, ctx.callOptions());
    } catch {
      // Whoever was counted is let in.
    }
  }
}
