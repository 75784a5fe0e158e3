/**
 * Helpers for code that caches a store's revisions, leases or values. All of these become invalid when the cluster is
 * replaced or restored from a backup, which `remote/cluster-identity.ts` detects.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { Store } from "./store.ts";

/**
 * Returns a counter that increases each time the store detects that its cluster was replaced. Save it with a cached
 * value, and compare it before using the value.
 */
export function clusterGeneration(store: Store): number {
  return store.clusterGeneration ?? 0;
}

/** Creates the `cause` of the errors that end watches and sessions after a cluster change. */
export function clusterChanged(
  evidence: string,
  explanation: string = "the cluster was replaced or restored from a backup",
): QuorateError {
  const message = `${explanation} (${evidence})`;
  return new QuorateError("CLUSTER_CHANGED", GrpcStatus.aborted, message);
}

/**
 * Creates the error that ends a watch after a cluster change. The code is `COMPACTED` because consumers recover in the
 * same way as after a compaction.
 */
export function historyLost(cause: QuorateError): QuorateError {
  const message = `${cause.message}: read the keys again, and watch from that revision`;
  return new QuorateError("COMPACTED", GrpcStatus.outOfRange, message, { cause });
}

export function clusterMismatch(
  members: readonly { readonly endpoint: string; readonly clusterId: bigint; readonly revision: number }[],
): QuorateError {
  const found = members.map(
    ({ endpoint, clusterId, revision }) =>
      `${endpoint} is in cluster ${clusterId.toString(16)} at revision ${revision}`,
  );
  return new QuorateError(
    "CLUSTER_MISMATCH",
    GrpcStatus.failedPrecondition,
    `the endpoints belong to different clusters (${found.join(", ")}): list the members of one cluster only, and check their --initial-cluster`,
  );
}
