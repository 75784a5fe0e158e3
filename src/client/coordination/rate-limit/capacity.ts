/** Decides how much a limiter may still admit, and until when. */

import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { RateLimiterStatus } from "../interfaces.ts";
import { longestWaitMs, MAX_WINDOWS, type Settings, shortestWindowMs, warnOtherSettings } from "./conflict.ts";
import type { LimiterKeys, OpenWindow, Snapshot } from "./keys.ts";

/** A limiter of one client. `settings.windowMs` is rounded up to whole seconds. */
export interface Limiter {
  readonly store: Store;
  readonly keys: LimiterKeys;
  readonly settings: Settings;
}

/** A window or pause, which admits a cost of `free` until it ends. */
export interface Bound {
  readonly kv: KeyValue;
  readonly free: number;
  /** Null if it is not stored. */
  readonly lengthMs: number | null;
}

export interface Capacity {
  readonly bounds: readonly Bound[];
  /** The cost that fits within all bounds. */
  readonly free: number;
  /** The window that an admission must open, if any. */
  readonly newKey: ByteString | null;
}

export async function capacityIn(limiter: Limiter, snapshot: Snapshot, ctx: OperationContext): Promise<Capacity> {
  const { keys, settings: own } = limiter;
  const { windows, pauses } = snapshot;
  const bounds = pauses.map(({ kv, durationMs }): Bound => ({ kv, free: 0, lengthMs: durationMs }));
  let isServed = false;
  for (const window of windows) {
    const isOwn = await serves(limiter, window, ctx);
    const limit = isOwn ? own.limit : Math.max(own.limit, window.settings?.limit ?? 0);
    bounds.push(boundOf(window, Math.max(0, limit - Number(window.count))));
    isServed ||= isOwn;
  }
  // Every call is counted under the main key, so that concurrent calls conflict.
  const main = windows.find(({ kv }) => kv.key === keys.main);
  let newKey: ByteString | null = null;
  if (main === undefined) newKey = keys.main;
  else if (!isServed && windows.length >= MAX_WINDOWS) bounds.push(boundOf(main, 0));
  else if (!isServed) newKey = `${keys.further}${own.windowMs}`;
  return { bounds, free: bounds.reduce((least, { free }) => Math.min(least, free), own.limit), newKey };
}

export async function statusIn(
  limiter: Limiter,
  snapshot: Snapshot,
  ctx: OperationContext,
): Promise<RateLimiterStatus> {
  const { bounds, free } = await capacityIn(limiter, snapshot, ctx);
  const tightest = bounds.filter((bound) => bound.free === free);
  const times = await ctx.race(Promise.all(tightest.map((bound) => timeLeftMs(limiter.store, bound, ctx))));
  return { remaining: free, resetMs: Math.max(0, ...times), paused: snapshot.pauses.length > 0 };
}

function boundOf({ kv, settings }: OpenWindow, free: number): Bound {
  return { kv, free, lengthMs: settings?.windowMs ?? null };
}

/** Whether the window can stand for this limiter's own. Warns if it has other settings. */
async function serves(limiter: Limiter, { kv, settings }: OpenWindow, ctx: OperationContext): Promise<boolean> {
  const { store, keys, settings: own } = limiter;
  if (settings === null || (settings.limit === own.limit && settings.windowMs === own.windowMs)) return true;
  warnOtherSettings(store.clock, keys.description, settings, own);
  if (settings.windowMs < shortestWindowMs(own)) return false;
  if (settings.limit <= own.limit || settings.windowMs <= longestWaitMs(own)) return true;
  const { ttlSeconds } = await ctx.race(store.leaseState(kv.lease, false, ctx.callOptions()));
  return ttlSeconds * 1_000 <= longestWaitMs(own);
}

/** Too long by up to a second, because stores round a lease's remaining time down to whole seconds. */
async function timeLeftMs(store: Store, { kv, lengthMs }: Bound, ctx: OperationContext): Promise<number> {
  const { ttlSeconds, grantedTtlSeconds } = await store.leaseState(kv.lease, false, ctx.callOptions());
  if (ttlSeconds < 0) return 0;
  const leaseLeftMs = (ttlSeconds + 1) * 1_000;
  if (lengthMs === null) return leaseLeftMs;
  // A short window has a longer lease, which a client revokes. If none has done so, the lease decides.
  const leftMs = leaseLeftMs - (grantedTtlSeconds * 1_000 - lengthMs);
  return leftMs > 0 ? Math.min(leftMs, lengthMs) : leaseLeftMs;
}
