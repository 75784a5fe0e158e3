/** Connects to an address that a member has advertised. */
import type { Clock } from "../../../environment.ts";
import type { Channel, Dialler } from "../channel.ts";
import { unavailable } from "../no-response.ts";
import type { ClusterIdentity } from "./cluster-identity.ts";
import { identify } from "./probe-cluster-ids.ts";

/** The member that has advertised an address. */
export interface Advertiser {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/**
 * Returns a dialler that hands out a channel only if the server reports both IDs, so no other server gets credentials.
 * Unlike a given endpoint, a learned one therefore never leads to a replacement of the cluster.
 */
export function learnedDialler(
  dialler: Dialler,
  advertiser: Advertiser,
  identity: Pick<ClusterIdentity, "id">,
  clock: Clock,
): Dialler {
  const { endpoint, address, resolve } = dialler;
  const { clusterId, memberId } = advertiser;
  const dial = async (timeoutMs: number, signal: AbortSignal = new AbortController().signal): Promise<Channel> => {
    const channel = await dialler.dial(timeoutMs, signal);
    try {
      const report = await identify(dialler, channel, { clock, timeoutMs, signal });
      if (report?.clusterId === clusterId && report.memberId === memberId && identity.id === clusterId) return channel;
      const reason = `the server at this learned address is not member ${memberId.toString(16)} of the client's cluster`;
      throw unavailable(endpoint, reason, false);
    } catch (error) {
      channel.close();
      throw error;
    }
  };
  return {
    endpoint,
    isLearned: true,
    dial,
    ...(address !== undefined && { address }),
    ...(resolve && {
      resolve: async () => (await resolve()).map((each) => learnedDialler(each, advertiser, identity, clock)),
    }),
  };
}
