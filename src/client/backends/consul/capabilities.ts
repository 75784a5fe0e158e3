import type { Capabilities } from "../../coordination/capabilities.ts";

/** Consul's upper limit for a session's lock delay. */
export const MAX_LOCK_DELAY_MS = 60_000;
/**
 * Added to the takeover time, because Consul does not announce the end of a lock delay and waiters have to poll for it.
 */
const POLLING_MARGIN_MS = 1_000;

/** Returns a lock delay that is long enough for a holder's deadline to pass if its session is destroyed early. */
export function defaultLockDelayMs(sessionTtlMs: number): number {
  return Math.min(sessionTtlMs, MAX_LOCK_DELAY_MS);
}

/** The capabilities of a Consul client. */
export function consulCapabilities(
  sessionTtlMs: number,
  lockDelayMs: number = defaultLockDelayMs(sessionTtlMs),
): Capabilities {
  return {
    backend: "consul",
    primitives: ["lock", "semaphore", "election", "counter"],
    fair: false,
    fenceSurvivesRestart: true,
    fenceSurvivesFailover: true,
    exactlyOnceAdds: true,
    weightedPermits: false,
    guard: false,
    services: true,
    // Consul expires a session after twice its TTL.
    takeoverMs: 2 * sessionTtlMs + lockDelayMs + POLLING_MARGIN_MS,
  };
}
