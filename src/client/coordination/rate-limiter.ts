/**
 * A fixed-window rate limiter, shared by all clients.
 *
 *     rate/<name>//window              the number of calls admitted in the window, in decimal; its lease ends the window
 *     rate/<name>//window-settings     `<limit> <windowMs>` of the call that opened the window, on the same lease
 *     rate/<name>//window.<ms>         a further window of another length (`rate-limit-conflict.ts`), with its own
 *                                      lease and `-settings` key. Releases 0.1 and 0.2 do not read it.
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
 * proceed.
 */

import { checkOptions, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { hasCode, OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { comparison, prefixRange, putOp, rangeRequest } from "../kv/requests.ts";
import { parseCounterValue } from "./counter.ts";
import {
  longestWaitMs,
  MAX_WINDOWS,
  parseSettings,
  type Settings,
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

const SETTINGS_SUFFIX = "-settings";

interface OpenWindow {
  readonly kv: KeyValue;
  readonly count: bigint;
  /** Null if 0.1 opened the window. */
  readonly settings: Settings | null;
}

/** The window that must end before a call can be admitted, and the revision at which it was read. */
interface Denial {
  readonly key: ByteString;
  readonly revision: number;
}

/**
 * A fixed-window rate limiter, shared by all clients and timed by the store. It is not fair and allows bursts. Use it
 * for expensive operations rather than for every request.
 *
 * Limiters with one name count each other's calls, and warn if their settings differ. With another `limit`, each applies
 * its own. With another `windowMs`, both windows hold: a call is denied while either is full.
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
    return (await this.#tryOnce(ctx)) === null;
  }

  /** Waits for a slot. Waiters are not served in order. */
  async acquire(options?: CallOptions): Promise<void> {
    options = checkOptions("rateLimiter.acquire", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, { ...tryOnceIfZeroTimeout(options), label: this.#description });
    const waitQueue = new WaitQueue(this.#store, this.#key, this.#description);
    for (;;) {
      const denial = await this.#tryOnce(ctx);
      if (denial === null) return;
      await waitQueue.waitForDeletion(denial.key, denial.revision, ctx);
    }
  }

  /** Takes a slot in every open window. Returns null if the call is admitted. */
  async #tryOnce(ctx: OperationContext): Promise<Denial | null> {
    const backoff = new Backoff(this.#store.random);
    for (;;) {
      const request = rangeRequest(this.#key, { rangeEnd: prefixRange(this.#key).rangeEnd });
      const { kvs, header } = await ctx.race(this.#store.range(request, ctx.callOptions()));
      const windows = this.#windowsIn(kvs);
      let isServed = false;
      for (const window of windows) {
        const serves = await this.#serves(window, ctx);
        const limit = serves ? this.limit : Math.max(this.limit, window.settings?.limit ?? 0);
        if (window.count >= limit) return { key: window.kv.key, revision: header.revision };
        isServed ||= serves;
      }
      // Every call is counted under the main key, so that earlier releases see it and concurrent calls conflict.
      const main = windows.find(({ kv }) => kv.key === this.#key);
      let newKey: ByteString | null = null;
      if (main === undefined) newKey = this.#key;
      else if (!isServed) {
        if (windows.length >= MAX_WINDOWS) return { key: this.#key, revision: header.revision };
        newKey = `${this.#key}.${this.#settings.windowMs}`;
      }
      if (await this.#tryIncrement(windows, newKey, ctx)) return null;
      await ctx.sleep(backoff.next());
    }
  }

  /** The settings in effect, with the window rounded up to whole seconds. */
  get #settings(): Settings {
    return { limit: this.limit, windowMs: this.#ttlSeconds * 1_000 };
  }

  #windowsIn(kvs: readonly KeyValue[]): OpenWindow[] {
    return kvs
      .filter(({ key }) => !key.endsWith(SETTINGS_SUFFIX))
      .map((kv) => {
        const stored = kvs.find(({ key, lease }) => key === kv.key + SETTINGS_SUFFIX && lease === kv.lease);
        const settings = parseSettings(stored?.value ?? "");
        return { kv, count: parseCounterValue(kv.value, this.#description), settings };
      });
  }

  /** Whether the window can stand for this limiter's own. Warns if it has other settings. */
  async #serves({ kv, settings }: OpenWindow, ctx: OperationContext): Promise<boolean> {
    const own = this.#settings;
    if (settings === null || (settings.limit === own.limit && settings.windowMs === own.windowMs)) return true;
    warnOtherSettings(this.#store.clock, this.#description, settings, own);
    if (settings.windowMs < shortestWindowMs(own)) return false;
    if (settings.limit <= own.limit || settings.windowMs <= longestWaitMs(own)) return true;
    const { ttlSeconds } = await ctx.race(this.#store.leaseState(kv.lease, false, ctx.callOptions()));
    return ttlSeconds * 1_000 <= longestWaitMs(own);
  }

  /**
   * Counts the call in each of `windows`, and opens a window under `newKey` unless that is null. Returns false if
   * another call changed or created one of them first, or if a lease has expired.
   */
  async #tryIncrement(
    windows: readonly OpenWindow[],
    newKey: ByteString | null,
    ctx: OperationContext,
  ): Promise<boolean> {
    const store = this.#store;
    const compare = windows.map(({ kv }) => comparison(kv.key, { modRevision: kv.modRevision }));
    const success = windows.map(({ kv, count }) => putOp(kv.key, `${count + 1n}`, kv.lease));
    let lease: LeaseId | null = null;
    if (newKey !== null) {
      lease = (await ctx.race(store.grantLease(this.#ttlSeconds, 0n, ctx.callOptions()))).id;
      const settings = `${this.limit} ${this.#settings.windowMs}`;
      compare.push(comparison(newKey, { modRevision: 0 }));
      success.push(putOp(newKey, "1", lease), putOp(newKey + SETTINGS_SUFFIX, settings, lease));
    }
    let counted = false;
    try {
      // Pass the signal instead of racing the call, so that a request aborted after it was sent fails with
      // `OUTCOME_UNKNOWN`.
      counted = (await store.txn({ compare, success, failure: [] }, ctx.callOptions())).succeeded;
      if (counted && lease !== null) await this.#startWindow(lease, ctx);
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
      if (!counted && lease !== null) store.revokeLease(lease).catch(() => undefined);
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
