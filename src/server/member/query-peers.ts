/** Queries the reachable members of `--initial-cluster` for their cluster ID and member list. */
import type { Environment } from "../../environment.ts";
import { QuorateError } from "../../errors.ts";
import { queryCluster } from "../peers/cluster-query.ts";
import type { Replica } from "../replica/interface.ts";
import { peerAddress } from "../replica/peers.ts";
import type { Member } from "../state-machine/members.ts";
import type { ClusterDescription, InitialMember } from "./bootstrap.ts";
import { decodeDescription } from "./cluster-description.ts";

export interface PeerQueryOptions {
  readonly initialAdvertisePeerUrls: readonly string[];
  readonly initialCluster: readonly InitialMember[];
}

export interface PeerResponse extends ClusterDescription {
  /** The peer URL that was queried. */
  readonly url: string;
}

const QUERY_TIMEOUT_MS = 2_000;

/**
 * The attempts of a check that a member makes only once, before it first joins its cluster. A slow lookup must not skip
 * the check, and a name that never resolves must not prevent the start.
 */
export const STARTUP_LOOKUP_ATTEMPTS = 4;

/**
 * Returns the cluster descriptions of the other members, longest member list first. Omits members that do not respond
 * in time or whose member list is empty.
 * @param lookupAttempts how often to try a member while the lookup of its name is in flight
 * @throws QuorateError CONFIG naming a URL that cannot be used
 */
export async function queryPeers(
  options: PeerQueryOptions,
  environment: Pick<Environment, "network" | "clock" | "random" | "logger">,
  lookupAttempts = 1,
): Promise<PeerResponse[]> {
  const query = async (url: string): Promise<Uint8Array> => {
    for (let attempt = 1; ; attempt++) {
      try {
        return await queryCluster(environment, peerAddress(url), QUERY_TIMEOUT_MS);
      } catch (error) {
        if (attempt >= lookupAttempts || (error as { readonly code?: unknown }).code !== "EINPROGRESS") throw error;
        environment.logger.warn({ url }, `waiting for the name lookup of ${url}; check the DNS servers`);
      }
    }
  };
  const responses = await Promise.all(
    otherUrls(options).map(async (url) => {
      try {
        const description = decodeDescription(await query(url));
        return description && { ...description, url };
      } catch (error) {
        if (error instanceof QuorateError && error.code === "CONFIG") throw error;
        environment.logger.debug({ url, error: String(error) }, `${url} did not respond: ${String(error)}`);
        return null;
      }
    }),
  );
  return responses
    .filter((response): response is PeerResponse => response !== null && response.members.length > 0)
    .sort((a, b) => b.members.length - a.members.length);
}

export interface PeerReport {
  readonly member: Member;
  /** Null if the member did not respond, or if the response came from a different member or cluster. */
  readonly description: ClusterDescription | null;
}

/** Requests a description from each other member of the cluster. */
export function surveyPeers(
  replica: Replica,
  environment: Pick<Environment, "network" | "clock" | "random" | "logger">,
): Promise<PeerReport[]> {
  const queryMember = async (member: Member): Promise<PeerReport> => {
    const target = { initialCluster: [member], initialAdvertisePeerUrls: [] };
    // A member with an unusable URL counts as unreachable.
    const responses = await queryPeers(target, environment).catch(() => []);
    const description = responses.find(
      ({ clusterId, responder }) => clusterId === replica.clusterId && (responder?.id ?? member.id) === member.id,
    );
    return { member, description: description ?? null };
  };
  const peers = replica.expectedMembers().filter(({ id }) => id !== replica.memberId);
  return Promise.all(peers.map(queryMember));
}

/** The peer URLs of `--initial-cluster` that are not this member's own. */
export function otherUrls({ initialCluster, initialAdvertisePeerUrls }: PeerQueryOptions): string[] {
  return initialCluster.flatMap(({ peerUrls }) => peerUrls).filter((url) => !initialAdvertisePeerUrls.includes(url));
}
