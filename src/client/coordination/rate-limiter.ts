/**
 * A fixed-window rate limiter, shared by all clients.
 *
 *     rate/<name>//window              the number of calls admitted in the window, in decimal; its lease ends the window
 *     rate/<name>//window-settings     `<limit> <windowMs>` of the call that opened the window, on the same lease
 *
 *     no window ──(first call grants a lease)──▶ 1 ──▶ 2 ──▶ … ──▶ limit: full ──(the lease expires)──▶ no window
 *
 * Guarantees: at most `limit` calls are admitted per window, and a window lasts at least `windowMs`. Only the store
 * measures time, so the clients' clocks do not matter.
 *
 * Not guaranteed: a window may last longer, because the store grants leases in whole seconds, may raise short TTLs, and
 * restarts leases after a leader change. It may be shorter if its first caller is disconnected just after creating it.
 * The rate is not smooth: up to twice the limit may be admitted around a window boundary. A call whose response is lost
 * may still use a slot, so the limiter may admit too few calls, but never too many.
 *
 * Failure modes: `OUTCOME_UNKNOWN` if a response is lost. The call may have been counted, but the caller must not
 * proceed. `MISMATCH` as described in `rate-limit-conflict.ts`.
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
import {
  isStarved,
  parseSettings,
  settingsMismatch,
  shortestWindowMs,
  warnOtherSettings,
} from "./rate-limit-conflict.ts";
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
 *
 * Limiters with one name share one count. If the open window has other settings:
 *
 * - With another `limit`, each limiter applies its own, with a warning.
 * - If the open window is shorter by over a second or 10%, calls fail with `MISMATCH` until it ends.
 * - In any other window the request counts, with a warning. It fails with `MISMATCH` if that window is full and has
 *   over a second more to run than `windowMs`.
 *
 * Windows that version 0.1 opened are not checked.
 */
export class RateLimiter {
  readonly name: string;
  readonly limit: number;
  readonly #store: Store;
  readonly #ttlSeconds: number;
  readonly #key: ByteString;
  readonly #settingsKey: ByteString;
  readonly #description: string;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name, `limit` or `windowMs` is invalid */
  constructor(store: Store, name: string, options: RateLimiterOptions) {
    const { limit, windowMs } = checkOptions("rateLimiter", options, RATE_LIMITER);
    this.name = name;
    this.limit = limit;
    this.#store = store;
    this.#ttlSeconds = Math.ceil(windowMs / 1_000);
    this.#key = `${namePrefix("rate", name)}window`;
    this.#settingsKey = `${this.#key}-settings`;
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

  /**
   * Takes a slot if the current window has a free one. If the window is full, `revision` is the revision at which the
   * window was read.
   */
  async #tryOnce(ctx: OperationContext): Promise<{ readonly admitted: boolean; readonly revision: number }> {
    const backoff = new Backoff(this.#store.random);
    for (;;) {
      const request = rangeRequest(this.#key, { rangeEnd: `${this.#settingsKey}\0` });
      const { kvs, header } = await ctx.race(this.#store.range(request, ctx.callOptions()));
      const window = kvs.find(({ key }) => key === this.#key) ?? null;
      const count = parseCounterValue(window?.value ?? null, this.#description);
      // Earlier releases store no settings.
      const settings = kvs.find(({ key, lease }) => key === this.#settingsKey && lease === window?.lease);
      if (settings !== undefined && settings.value !== this.#storedSettings) {
        await this.#checkOtherSettings(settings, count >= this.limit, ctx);
      }
      if (count >= this.limit) return { admitted: false, revision: header.revision };
      if (await this.#tryIncrement(window, count + 1n, ctx)) return { admitted: true, revision: header.revision };
      await ctx.sleep(backoff.next());
    }
  }

  /** The settings in effect, with the window rounded up to whole seconds. */
  get #settings(): RateLimiterOptions {
    return { limit: this.limit, windowMs: this.#ttlSeconds * 1_000 };
  }

  get #storedSettings(): ByteString {
    return `${this.limit} ${this.#settings.windowMs}`;
  }

  async #checkOtherSettings({ value, lease }: KeyValue, isFull: boolean, ctx: OperationContext): Promise<void> {
    const [opened, own] = [parseSettings(value), this.#settings];
    if (opened === null) return;
    if (opened.windowMs < shortestWindowMs(own)) throw settingsMismatch(this.#description, opened, own);
    if (isFull && opened.windowMs > own.windowMs) {
      const { ttlSeconds } = await ctx.race(this.#store.leaseState(lease, false, ctx.callOptions()));
      if (isStarved(ttlSeconds * 1_000, own)) throw settingsMismatch(this.#description, opened, own);
    }
    warnOtherSettings(this.#description, opened, own);
  }

  /**
   * Writes the new count if the window is unchanged, or creates a window if `window` is null. Returns false if another
   * call changed or created the window first, or if its lease has expired.
   */
  async #tryIncrement(window: KeyValue | null, count: bigint, ctx: OperationContext): Promise<boolean> {
    const store = this.#store;
    const lease = window?.lease ?? (await ctx.race(store.grantLease(this.#ttlSeconds, 0n, ctx.callOptions()))).id;
    let counted = false;
    try {
      const compare = [comparison(this.#key, { modRevision: window?.modRevision ?? 0 })];
      const success = [putOp(this.#key, `${count}`, lease)];
      if (window === null) success.push(putOp(this.#settingsKey, this.#storedSettings, lease));
      const request = { compare, success, failure: [] };
      // Pass the signal instead of racing the call, so that a request aborted after it was sent fails with
      // `OUTCOME_UNKNOWN`.
      counted = (await store.txn(request, ctx.callOptions())).succeeded;
      if (counted && window === null) await this.#startWindow(lease, ctx);
      return counted;
    } catch (error) {
      counted = hasCode(error, "OUTCOME_UNKNOWN");
      // A missing lease means that the window has expired.
      if (hasCode(error, "LEASE_NOT_FOUND")) return false;
      // `ABORTED` means that the request was never sent, so throw the operation's own timeout or abort error.
      if (hasCode(error, "ABORTED")) ctx.throwIfDone();
      throw error;
    } finally {
      // If a lease was granted for a window that was not created, revoke it. A failure is harmless, because the lease
      // expires anyway.
      if (!counted && window === null) store.revokeLease(lease).catch(() => undefined);
    }
  }

  /** Renews the lease, whose TTL has been running since the grant, so that the new window gets its full length. */
  async #startWindow(lease: LeaseId, ctx: OperationContext): Promise<void> {
    try {
      await this.#store.keepLeaseAlive(lease, ctx.callOptions());
    } catch {
      // The call has been counted, so it is admitted even if the renewal fails.
    }
  }
}
