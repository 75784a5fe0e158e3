/**
 * Ends a rate window on time. Its lease alone would make a short window much too long: stores raise a TTL of 1 s to
 * 2 s, and etcd looks for expired leases only twice a second. Clients of every release treat a revocation as an expiry.
 */
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import type { LeaseGrant, Store } from "../connection/store.ts";

/** A longer window is left to expire, because the delay is a small part of it. */
const MAX_WINDOW_MS = 10_000;
/** Allows for a monotonic clock that runs fast, and a timer that fires early. */
const CLOCK_MARGIN = 1.01;
const REVOKE_TIMEOUT_MS = 1_000;

const scheduled = new WeakMap<Store, Set<LeaseId>>();

/** Whether a lease needs no renewal for a window that has opened by `now`. */
export function outlastsWindow({ sentAt, ttlSeconds }: LeaseGrant, now: number, windowMs: number): boolean {
  return (now - sentAt + windowMs) * CLOCK_MARGIN <= ttlSeconds * 1_000;
}

/**
 * Revokes a window's lease `windowMs` from now, unless that is already scheduled. Call it only after a response has
 * shown that the window is open, so that no delay can shorten the window.
 */
export function endWindowAfter(store: Store, lease: LeaseId, windowMs: number): void {
  const leases = scheduled.get(store) ?? new Set();
  if (windowMs > MAX_WINDOW_MS || leases.has(lease)) return;
  scheduled.set(store, leases.add(lease));
  outsideTrace(() =>
    store.clock.after(windowMs * CLOCK_MARGIN, () => {
      leases.delete(lease);
      // If this fails, the lease has ended already or will expire.
      store.revokeLease(lease, { timeoutMs: REVOKE_TIMEOUT_MS }).catch(() => undefined);
    }),
  );
}
