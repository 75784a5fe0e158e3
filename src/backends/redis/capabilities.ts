import type { Capabilities } from "../../client/coordination/capabilities.ts";

/** Extra takeover time to allow for the waiter's timer and its request. */
const WAKE_DELAY_MS = 100;

/** Returns the capabilities of a Redis client with this session TTL. */
export function redisCapabilities(sessionTtlMs: number): Capabilities {
  return {
    backend: "redis",
    primitives: ["lock", "semaphore", "election", "counter", "rateLimiter"],
    fair: true,
    // Fencing tokens keep increasing across a restart even without persistence, unless the clock steps back, because a
    // token is at least the server's time in microseconds.
    fenceSurvivesRestart: true,
    fenceSurvivesFailover: false,
    exactlyOnceAdds: true,
    weightedPermits: true,
    guard: false,
    services: false,
    takeoverMs: sessionTtlMs + WAKE_DELAY_MS,
  };
}
