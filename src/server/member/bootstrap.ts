/**
 * Derives a member's identity from the list of initial members or from the description of a running cluster. Member and
 * cluster IDs are computed as in etcd, so all initial members agree on them without communicating.
 */
import { createHash } from "node:crypto";
import type { ClusterId, MemberId } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { joinAdvice } from "../replica/join-advice.ts";
import type { Member } from "../state-machine/members.ts";

/** A member's name and peer URLs, as listed in `initialCluster` or `--initial-cluster`. */
export interface InitialMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** The engine of a cluster that is bootstrapped without `--engine`, or whose description names no engine. */
export const DEFAULT_ENGINE = "raft";

export interface InitialCluster {
  readonly clusterId: ClusterId;
  readonly self: Member;
  readonly members: readonly Member[];
}

/** A running cluster, as described by one of its members. */
export interface ClusterDescription {
  readonly clusterId: ClusterId;
  /** The engine that all members run, in the string format of choose-engine.ts. */
  readonly engine: string;
  readonly members: readonly Member[];
  /** The IDs of removed members. They are never reused. */
  readonly removed: readonly MemberId[];
  /** The state of the member that sent this description. Missing if that member supports only command format 1. */
  readonly responder?: Responder;
}

/** The state of the member that sent a description. */
export interface Responder {
  readonly id: MemberId;
  /** The cluster's bootstrap ID, or 0n if the member did not know it at `appliedIndex`. */
  readonly bootstrapId: bigint;
  readonly appliedIndex: number;
  /** The applied revision, and the advertised peer URLs joined by commas. Missing before 0.5. */
  readonly state?: { readonly revision: number; readonly peerUrls: string };
}

function configError(message: string): QuorateError {
  return new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}

/** First 8 bytes of the SHA-1 of the sorted URLs and the cluster's token, as in etcd. */
function initialMemberId(peerUrls: readonly string[], token: string): MemberId {
  const hash = createHash("sha1")
    .update([...peerUrls].sort().join(""))
    .update(token)
    .digest();
  return hash.readBigUInt64BE(0);
}

/**
 * Computes the cluster ID. It covers the engine, so initial members that are configured with different engines belong
 * to different clusters and refuse each other's connections. With Raft, the ID equals the one that etcd computes.
 */
export function initialClusterId(ids: readonly MemberId[], engine: string): ClusterId {
  const bytes = Buffer.alloc(ids.length * 8);
  [...ids].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0)).forEach((id, at) => bytes.writeBigUInt64BE(id, at * 8));
  const hash = createHash("sha1").update(bytes);
  if (engine !== DEFAULT_ENGINE) hash.update(engine);
  return hash.digest().readBigUInt64BE(0);
}

/** @throws QuorateError if this member is not in the list of initial members, or the list is inconsistent */
export function newCluster(
  initial: readonly InitialMember[],
  name: string,
  advertised: readonly string[],
  token: string,
  engine: string,
): InitialCluster {
  const members = initial.map(
    ({ name: memberName, peerUrls }): Member => ({
      id: initialMemberId(peerUrls, token),
      name: memberName,
      peerUrls,
      clientUrls: [],
      isLearner: false,
    }),
  );
  const self = members.find((member) => member.name === name);
  if (self === undefined) {
    const names = members.map((member) => member.name).join(", ");
    throw configError(
      `--name ${name} is not in --initial-cluster, which names ${names || "no members"}; add ${name}=${advertised.join(",")}`,
    );
  }
  if (!isSameSet(self.peerUrls, advertised)) {
    throw configError(
      `--initial-cluster gives ${name} the peer URLs ${self.peerUrls.join(",")}, but --initial-advertise-peer-urls is ${advertised.join(",")}; they must be equal`,
    );
  }
  const ids = new Set(members.map(({ id }) => id));
  if (ids.size !== members.length) throw configError("two members of --initial-cluster have the same peer URLs");
  // Each member publishes its name and client URLs once it has started. An empty name marks it as not started.
  const unstarted = members.map((member) => ({ ...member, name: "" }));
  return { clusterId: initialClusterId([...ids], engine), self, members: unstarted };
}

/**
 * Finds this member, by its peer URLs, in a running cluster that it was added to.
 * @throws QuorateError CONFIG if no member has these URLs, or if that member has run before
 */
export function existingCluster(
  description: ClusterDescription,
  name: string,
  advertised: readonly string[],
): InitialCluster {
  const self = memberAt(description, advertised);
  if (self === undefined) {
    const known = description.members.map(({ peerUrls }) => peerUrls.join(",")).join(" ");
    throw configError(
      `no member of the cluster has the peer URLs ${advertised.join(",")} (it has ${known}); first run: ${joinAdvice("start this member again", { name, peerUrls: advertised })}`,
    );
  }
  if (self.name !== "") {
    throw configError(
      `member ${self.id.toString(16)} (${self.name}) with these peer URLs has run before, but this data directory is empty: ${replacementAdvice(self.id)}`,
    );
  }
  return { clusterId: description.clusterId, self, members: description.members };
}

/**
 * Throws if the description is of this member's cluster and shows that the member was removed or has run before. Such a
 * member may have voted and acknowledged entries, so it must not bootstrap again with an empty data directory.
 */
export function refuseIfBootstrapped(description: ClusterDescription, cluster: InitialCluster, dataDir: string): void {
  if (description.clusterId !== cluster.clusterId) return;
  const known = description.members.find(({ id }) => id === cluster.self.id);
  const removed = description.removed.includes(cluster.self.id);
  if (!removed && (known === undefined || known.name === "")) return;
  const id = cluster.self.id.toString(16);
  throw configError(
    removed
      ? `member ${id} was removed from this cluster; run ${joinAdvice("start it with --initial-cluster-state existing", cluster.self)}`
      : `member ${id} (${cluster.self.name}) has already been bootstrapped, but ${dataDir} is empty: ${replacementAdvice(cluster.self.id)}`,
  );
}

/**
 * Throws if a different cluster is already running at the `--initial-cluster` addresses. Bootstrapping would create a
 * data directory that the members of that cluster reject permanently.
 *
 * A cluster counts as running once one of its members has published its name. Until then, the other members may just
 * have been started with the wrong flags.
 */
export function refuseIfOtherClusterRuns(description: ClusterDescription, { clusterId, self }: InitialCluster): void {
  if (description.clusterId === clusterId || description.members.every(({ name }) => name === "")) return;
  const existing = memberAt(description, self.peerUrls);
  const other = `cluster ${description.clusterId.toString(16)} is already running at the --initial-cluster addresses`;
  const urls = self.peerUrls.join(",");
  if (existing === undefined) {
    throw configError(
      `${other} and has no member at ${urls}; to join it run: ${joinAdvice("start this member with --initial-cluster-state existing", self)}`,
    );
  }
  throw configError(
    existing.name === ""
      ? `${other} and is waiting for the member at ${urls}: start it with --initial-cluster-state existing`
      : `${other} and was bootstrapped with a different --initial-cluster, --initial-cluster-token or --engine: use the original values (${existing.name} at ${urls} is a member of it)`,
  );
}

export function memberAt({ members }: ClusterDescription, urls: readonly string[]): Member | undefined {
  return members.find(({ peerUrls }) => isSameSet(peerUrls, urls));
}

export function replacementAdvice(id: MemberId): string {
  return (
    `a member that lost its data needs a new ID; run: quorate member remove ${id.toString(16)}, then ${joinAdvice("start it with --initial-cluster-state existing")}. ` +
    'If a majority has lost its data, keep the remaining directories and see "Disaster recovery" in docs/cluster/backup.md'
  );
}

function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((item) => b.includes(item));
}
