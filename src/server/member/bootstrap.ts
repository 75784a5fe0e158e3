/**
 * How a member finds out who it is: from its data directory, from the list of initial members, or from a cluster that
 * already runs. Member and cluster ids are computed as etcd does, so that all initial members agree without talking.
 */
import { createHash } from "node:crypto";
import type { ClusterId, MemberId } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { Member } from "../state-machine/members.ts";

/** A member's name and peer URLs, as listed in `initialCluster` or `--initial-cluster`. */
export interface InitialMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** The engine of a cluster that is founded without a word about it, or that does not know of others. */
export const DEFAULT_ENGINE = "raft";

export interface InitialCluster {
  readonly clusterId: ClusterId;
  readonly self: Member;
  readonly members: readonly Member[];
}

/** What a running cluster says of itself. */
export interface ClusterDescription {
  readonly clusterId: ClusterId;
  /** What all its members run, as in choose-engine.ts. */
  readonly engine: string;
  readonly members: readonly Member[];
  /** Ids that are never used again. */
  readonly removed: readonly MemberId[];
  /** Missing in the responses of members of command format 1. */
  readonly responder?: Responder;
}

/** The state of the member that sent a description. */
export interface Responder {
  readonly id: MemberId;
  readonly commandFormat: number;
  /** 0n: unknown as of `appliedIndex`. */
  readonly bootstrapId: bigint;
  readonly appliedIndex: number;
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
 * The engine is part of what a cluster is: initial members that were given different ones are of different clusters, and
 * their links refuse each other. With Raft the id is the one that etcd computes.
 */
export function initialClusterId(ids: readonly MemberId[], engine: string): ClusterId {
  const bytes = Buffer.alloc(ids.length * 8);
  [...ids].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0)).forEach((id, at) => bytes.writeBigUInt64BE(id, at * 8));
  const hash = createHash("sha1").update(bytes);
  if (engine !== DEFAULT_ENGINE) hash.update(engine);
  return hash.digest().readBigUInt64BE(0);
}

/** @throws QuorateError if this member is not among the initial ones, or they contradict each other. */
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
  // Names and client URLs are published by each member when it has started; until then it counts as not started.
  const unstarted = members.map((member) => ({ ...member, name: "" }));
  return { clusterId: initialClusterId([...ids], engine), self, members: unstarted };
}

/** Finds this member in a running cluster that it was added to. */
export function existingCluster(
  description: ClusterDescription,
  name: string,
  advertised: readonly string[],
): InitialCluster {
  const self = description.members.find((member) => isSameSet(member.peerUrls, advertised));
  if (self === undefined) {
    const known = description.members.map(({ peerUrls }) => peerUrls.join(",")).join(" ");
    throw configError(
      `no member of the cluster has the peer URLs ${advertised.join(",")} (it has ${known}); first run: quorate member add ${name} --peer-urls=${advertised.join(",")}`,
    );
  }
  if (self.name !== "") {
    throw configError(
      `member ${self.id.toString(16)} (${self.name}) with these peer URLs has run before, but this data directory is empty: a member that lost its data needs a new ID; run: quorate member remove ${self.id.toString(16)}, then add it again`,
    );
  }
  return { clusterId: description.clusterId, self, members: description.members };
}

/** A member that has run before must not start from nothing as an initial one: it may have voted and acknowledged. */
export function refuseIfBootstrapped(description: ClusterDescription, cluster: InitialCluster, dataDir: string): void {
  if (description.clusterId !== cluster.clusterId) return;
  const known = description.members.find(({ id }) => id === cluster.self.id);
  const removed = description.removed.includes(cluster.self.id);
  if (!removed && (known === undefined || known.name === "")) return;
  const id = cluster.self.id.toString(16);
  throw configError(
    removed
      ? `member ${id} was removed from this cluster; run quorate member add, then start it with --initial-cluster-state existing`
      : `member ${id} (${cluster.self.name}) has already been bootstrapped, but ${dataDir} is empty: a member that lost its data needs a new ID; run: quorate member remove ${id}, then add it again`,
  );
}

/**
 * Who founds a cluster beside one that runs gets a data directory that the other's members refuse for ever. A cluster runs
 * once a member of it has published its name: before that, others may have been started with flags that are still wrong.
 */
export function refuseIfOtherClusterRuns(description: ClusterDescription, { clusterId, self }: InitialCluster): void {
  if (description.clusterId === clusterId || description.members.every(({ name }) => name === "")) return;
  const existing = description.members.find(({ peerUrls }) => isSameSet(peerUrls, self.peerUrls));
  const other = `cluster ${description.clusterId.toString(16)} is already running at the --initial-cluster addresses`;
  const urls = self.peerUrls.join(",");
  if (existing === undefined) {
    throw configError(
      `${other} and has no member at ${urls}; to join it run: quorate member add ${self.name} --peer-urls=${urls}, and start this member with --initial-cluster-state existing`,
    );
  }
  throw configError(
    existing.name === ""
      ? `${other} and is waiting for the member at ${urls}: start it with --initial-cluster-state existing`
      : `${other} and was bootstrapped with a different --initial-cluster, --initial-cluster-token or --engine: use the original values (${existing.name} at ${urls} is a member of it)`,
  );
}

function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((item) => b.includes(item));
}
