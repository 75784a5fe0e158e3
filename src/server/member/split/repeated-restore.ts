/** Reports a member that was restored again, from the same snapshot, while the cluster of the first restore runs. */
import type { Environment } from "../../../environment.ts";
import type { Recovered, StorageIdentity } from "../../persistence/storage.ts";
import { joinAdvice } from "../../replica/join-advice.ts";
import type { MemberRegistry } from "../../state-machine/members.ts";
import { queryPeers, STARTUP_LOOKUP_ATTEMPTS } from "../query-peers.ts";

/**
 * Both restores have one cluster ID, so the others accept this member and replace its state with theirs. Must finish
 * before the member starts, because a published name is the evidence.
 */
export async function reportRepeatedRestore(
  environment: Environment,
  { clusterId, memberId }: StorageIdentity,
  { snapshot, entries, untrusted }: Recovered,
  members: MemberRegistry,
): Promise<void> {
  if (snapshot?.index !== 1 || entries.length > 0 || untrusted) return;
  const initialCluster = members.list().filter(({ id }) => id !== memberId);
  // An unusable URL is reported by its link.
  const peers = await queryPeers(
    { initialCluster, initialAdvertisePeerUrls: [] },
    environment,
    STARTUP_LOOKUP_ATTEMPTS,
  ).catch(() => []);
  const earlier = peers.find(
    (peer) => peer.clusterId === clusterId && peer.members.some(({ id, name }) => id === memberId && name !== ""),
  );
  if (earlier === undefined) return;
  environment.logger.error(
    { url: earlier.url },
    "this member was restored a second time, " +
      `but the member at ${earlier.url} still runs on the first restore of that snapshot: ` +
      "the cluster does not return to the snapshot, and this member has forgotten its votes and writes. " +
      "To return to the snapshot, stop all members, and restore each into a new data directory with a new " +
      `--initial-cluster-token. To replace one member, use quorate member remove and ${joinAdvice("start it with a new data directory")}`,
  );
}
