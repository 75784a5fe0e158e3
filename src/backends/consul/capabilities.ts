import type { Capabilities } from "../../client/coordination/capabilities.ts";
import type { SessionTerms } from "./session-terms.ts";

/**
 * Added to the takeover time, because Consul does not announce the end of a lock delay and waiters have to poll for it.
 */
const POLLING_MARGIN_MS = 1_000;

/** The capabilities of a Consul client. */
export function consulCapabilities({ ttlMs, lockDelayMs }: SessionTerms): Capabilities {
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
    takeoverMs: 2 * ttlMs + lockDelayMs + POLLING_MARGIN_MS,
  };
}
