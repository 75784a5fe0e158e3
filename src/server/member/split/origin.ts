/** Tells restored clusters from bootstrapped ones by their descriptions, whichever release sent them. */
import { type ClusterDescription, initialClusterId } from "../bootstrap.ts";

/** Bounds the search to 4,095 hashes. */
const MAX_IDS = 12;

/**
 * A bootstrapped cluster's ID is the hash of its initial members' IDs, and each of those is still a member or is listed
 * as removed. Any other ID comes from `snapshot restore`, or from a `repair` that lost writes.
 */
export function originOf(description: ClusterDescription): "bootstrapped" | "restored" | "unknown" {
  const { clusterId, engine, members, removed } = description;
  const ids = [...new Set([...members.map(({ id }) => id), ...removed])];
  if (members.length === 0 || ids.length > MAX_IDS) return "unknown";
  for (let subset = 2 ** ids.length - 1; subset > 0; subset--) {
    const initial = ids.filter((_, at) => (subset >> at) & 1);
    if (initialClusterId(initial, engine) === clusterId) return "bootstrapped";
  }
  return "restored";
}
