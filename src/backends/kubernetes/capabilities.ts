import type { Capabilities } from "../../client/coordination/capabilities.ts";

/** Extra time for the watch event of the last renewal to arrive, and for the requests that take over the Lease. */
const TAKEOVER_DELAY_MS = 1_000;

/** Returns the `leaseDurationSeconds` for a TTL. */
export function durationSecondsOf(sessionTtlMs: number): number {
  return Math.ceil(sessionTtlMs / 1_000);
}

/** The capabilities of a Kubernetes client. Its fencing tokens are revisions of the cluster's etcd. */
export function kubernetesCapabilities(sessionTtlMs: number): Capabilities {
  return {
    backend: "kubernetes",
    primitives: ["lock", "election"],
    fair: false,
    fenceSurvivesRestart: true,
    fenceSurvivesFailover: true,
    exactlyOnceAdds: false,
    weightedPermits: false,
    guard: false,
    services: false,
    takeoverMs: durationSecondsOf(sessionTtlMs) * 1_000 + TAKEOVER_DELAY_MS,
  };
}
