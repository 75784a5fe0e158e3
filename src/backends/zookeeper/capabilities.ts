import type { Capabilities } from "../../client/coordination/capabilities.ts";

/** Returns the capabilities of a client with the given negotiated session timeout. */
export function zooKeeperCapabilities(sessionTtlMs: number): Capabilities {
  return {
    backend: "zookeeper",
    primitives: ["lock", "readWriteLock", "semaphore", "election", "counter"],
    fair: true,
    fenceSurvivesRestart: true,
    fenceSurvivesFailover: true,
    exactlyOnceAdds: true,
    weightedPermits: false,
    guard: false,
    services: false,
    // A follower reports activity within half a tick, and the leader rounds the expiry up to a whole tick.
    takeoverMs: Math.ceil(sessionTtlMs + 1.5 * maxTickMs(sessionTtlMs)),
  };
}

/**
 * Returns an upper bound for the server's `tickTime`. Clients cannot read it, but by default a session timeout is at
 * least two ticks.
 */
export function maxTickMs(sessionTtlMs: number): number {
  return sessionTtlMs / 2;
}
