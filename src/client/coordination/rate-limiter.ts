/**
 * A fixed-window rate limiter, shared by all clients.
 *
 *     rate/<name>//window              the number of calls admitted in the window, in decimal; its lease ends the window
 *     rate/<name>//window-settings     `<limit> <windowMs>` of the call that opened the window, on the same lease
 *     rate/<name>//window.<ms>         a further window of another length (`rate-limit-conflict.ts`), with its own
 *                                      lease and `-settings` key.
 *
 *     no window ──(first call grants a lease)──▶ 1 ──▶ 2 ──▶ … ──▶ limit: full ──(the lease ends)──▶ no window
 *
 * Guarantees: at most `limit` calls are admitted per window, and a window lasts at least `windowMs`. A client revokes
 * the lease of a short window when it has seen it open for that long (`kv/window-lease.ts`). Wall clocks do not matter.
 *
 * Not guaranteed: a window may last longer, because it is rounded up to whole seconds, and a lease that is left to expire
 * has a minimum TTL. It may be shorter if its first caller is disconnected just after creating it.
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
import { BatchCaller, CALLER, WithdrawnError, type WriteOptions } from "../context/caller.ts";
import { hasCode, OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { comparison, getOp, prefixRange, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import { retryTurn } from "../kv/turns.ts";
import { endWindowAfter } from "../kv/window-lease.ts";
import { SharedState } from "../session/shared-state.ts";
import { parseCounterValue } from "./counter.ts";
import { type Admission, type Denial, RateLimitCallers } from "./rate-limit-callers.ts";
import {
  longestWaitMs,
  MAX_WINDOWS,
  parseSettings,
  type Settings,
  shortestWindowMs,
  warnOtherSettings,
} from "./rate-limit-conflict.ts";

/** Options for `RateLimiter`. */
export interface RateLimiterOptions {
  /** Maximum number of acquisitions per window. */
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

/** The limiter's keys at one revision. */
interface Snapshot {
  readonly kvs: readonly KeyValue[];
  readonly revision: number;
}

/** Capacity for `free` calls, which count in each of `windows`, and open a window under `newKey` unless that is null. */
interface Capacity {
  readonly free: number;
  readonly windows: readonly OpenWindow[];
  readonly newKey: ByteString | null;
}

const sharedCallers = new SharedState<RateLimitCallers>();

/**
 * A fixed-window rate limiter, shared by all clients. It is not fair and allows bursts. Use it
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
    return (await this.#callers(ctx).take(ctx)) === null;
  }

  /** Waits for a slot. Waiters are not served in order. */
  async acquire(options?: CallOptions): Promise<void> {
    options = checkOptions("rateLimiter.acquire", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, { ...tryOnceIfZeroTimeout(options), label: this.#description });
    const callers = this.#callers(ctx);
    for (;;) {
      const denial = await callers.take(ctx);
      if (denial === null) return;
      await callers.waitForEnd(denial, ctx);
    }
  }

  /** Calls without a timeout have their own batches, because the store's default timeout applies to their requests. */
  #callers({ remainingMs }: OperationContext): RateLimitCallers {
    return sharedCallers.get(
      this.#store,
      `${this.limit} ${this.#ttlSeconds} ${Number.isFinite(remainingMs)} ${this.#key}`,
      () => new RateLimitCallers(this.#store, this.#description, (calls, ctx) => this.#admit(calls, ctx)),
    );
  }

  /** Counts as many of the calls as fit in every open window and returns null, or denies them all. */
  async #admit(calls: readonly Admission[], ctx: OperationContext): Promise<Denial | null> {
    const store = this.#store;
    const backoff = new Backoff(store.random);
    for (let round = 0; ; round++) {
      if (round > 0) await ctx.sleep(backoff.next());
      // Limiters with different settings do not share batches, so the conflict may be within this client.
      using _turn = round > 0 ? await retryTurn(store, this.#key, ctx) : null;
      const request = rangeRequest(this.#key, { rangeEnd: prefixRange(this.#key).rangeEnd });
      const { kvs, header } = await ctx.race(store.range(request, ctx.callOptions()));
      let snapshot: Snapshot = { kvs, revision: header.revision };
      // The second attempt needs no read, so it can overtake a busy client that would otherwise always commit first.
      for (let attempt = 0; attempt < 2; attempt++) {
        const capacity = await this.#capacityIn(snapshot, ctx);
        if (!("free" in capacity)) return capacity;
        const outcome = await this.#tryCount(calls, capacity, ctx);
        if (outcome === "counted") return null;
        if (outcome === "expired") break;
        snapshot = outcome;
      }
    }
  }

  async #capacityIn({ kvs, revision }: Snapshot, ctx: OperationContext): Promise<Capacity | Denial> {
    const windows = this.#windowsIn(kvs);
    const deniedBy = ({ kv, settings }: OpenWindow): Denial => {
      // The client that opened the window may have exited, or be of a release that lets it expire.
      if (settings !== null) endWindowAfter(this.#store, kv.lease, settings.windowMs);
      return { key: kv.key, createRevision: kv.createRevision, revision };
    };
    let free = this.limit;
    let isServed = false;
    for (const window of windows) {
      const serves = await this.#serves(window, ctx);
      const limit = serves ? this.limit : Math.max(this.limit, window.settings?.limit ?? 0);
      if (window.count >= limit) return deniedBy(window);
      free = Math.min(free, limit - Number(window.count));
      isServed ||= serves;
    }
    // Every call is counted under the main key, so that concurrent calls conflict.
    const main = windows.find(({ kv }) => kv.key === this.#key);
    if (main === undefined) return { free, windows, newKey: this.#key };
    if (isServed) return { free, windows, newKey: null };
    if (windows.length >= MAX_WINDOWS) return deniedBy(main);
    return { free, windows, newKey: `${this.#key}.${this.#settings.windowMs}` };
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

  /** Counts the first calls that fit. Returns the current keys if another call changed or created a window first. */
  async #tryCount(
    calls: readonly Admission[],
    { free, windows, newKey }: Capacity,
    ctx: OperationContext,
  ): Promise<"counted" | "expired" | Snapshot> {
    const store = this.#store;
    const lease =
      newKey === null ? null : (await ctx.race(store.grantLease(this.#ttlSeconds, 0n, ctx.callOptions()))).id;
    const chosen = calls.filter(({ caller }) => !caller.isDone).slice(0, free);
    const compare = windows.map(({ kv }) => comparison(kv.key, { modRevision: kv.modRevision }));
    const success = windows.map(({ kv, count }) => putOp(kv.key, `${count + BigInt(chosen.length)}`, kv.lease));
    const failure = [getOp(this.#key, { rangeEnd: prefixRange(this.#key).rangeEnd })];
    if (newKey !== null && lease !== null) {
      const settings = `${this.limit} ${this.#settings.windowMs}`;
      compare.push(comparison(newKey, { modRevision: 0 }));
      success.push(putOp(newKey, `${chosen.length}`, lease), putOp(newKey + SETTINGS_SUFFIX, settings, lease));
    }
    const mark = (state: Admission["state"]): void => {
      for (const call of chosen) call.state = state;
    };
    try {
      if (chosen.length === 0) throw new WithdrawnError();
      // Pass the signal instead of racing the call, so that a request aborted after it was sent fails with
      // `OUTCOME_UNKNOWN`.
      const options: WriteOptions = { ...ctx.callOptions(), [CALLER]: new BatchCaller(chosen) };
      mark("sent");
      const { succeeded, responses, header } = await store.txn({ compare, success, failure }, options);
      mark(succeeded ? "counted" : "uncounted");
      if (!succeeded) return { kvs: rangeAt(responses, 0).kvs, revision: header.revision };
      if (lease !== null) await this.#startWindow(lease, ctx);
      return "counted";
    } catch (error) {
      if (!hasCode(error, "OUTCOME_UNKNOWN")) mark("uncounted");
      if (hasCode(error, "LEASE_NOT_FOUND")) return "expired";
      throw error;
    } finally {
      // If a lease was granted for a window that was not created, revoke it. A failure is harmless, because the lease
      // expires anyway.
      const isUnused = chosen.every(({ state }) => state === "uncounted");
      if (isUnused && lease !== null) store.revokeLease(lease).catch(() => undefined);
    }
  }

  /** Renews the lease, whose TTL has been running since the grant, so that the new window gets its full length. */
  async #startWindow(lease: LeaseId, ctx: OperationContext): Promise<void> {
    endWindowAfter(this.#store, lease, this.#settings.windowMs);
    try {
      await this.#store.keepLeaseAlive(lease, ctx.callOptions());
    } catch {
      // The call has been counted, so it is admitted even if the renewal fails.
    }
  }
}
