/**
 * Divides a topic's partitions among the members of a consumer group. Members that see the same membership keys and
 * claims compute the same result, so every partition has exactly one member that will claim it.
 *
 * Members of 0.1 and 0.2 take what rendezvous hashing over all members gives them, so those partitions are left to them.
 * The other members' shares of the rest differ by at most one, and each keeps as many of its claims as its share allows.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { rendezvous } from "../../placement/rendezvous.ts";
import { balanceShares } from "../../placement/shares.ts";

/** The value of the membership key of a member that uses this assignment. Earlier releases store an empty value. */
export const BALANCED: ByteString = "balanced";

/**
 * Returns the member that should own each partition.
 * @param members the value of each member's key, by member ID; not empty
 * @param owners the member that has claimed each partition, if any
 */
export function assignPartitions(
  members: ReadonlyMap<string, ByteString>,
  owners: readonly (string | undefined)[],
): readonly (string | undefined)[] {
  const ids = [...members.keys()].sort();
  const hashing = rendezvous(ids.map((id) => ({ id })));
  const isBalanced = (id = ""): boolean => members.get(id) === BALANCED;
  const assigned = owners.map((_, partition) => hashing.locate(`${partition}`)?.id);
  const shared = [...assigned.keys()].filter((partition) => isBalanced(assigned[partition]));
  const shares = balanceShares(
    ids.filter(isBalanced),
    shared.map((partition) => owners[partition]),
  );
  for (const [index, partition] of shared.entries()) assigned[partition] = shares[index];
  return assigned;
}
