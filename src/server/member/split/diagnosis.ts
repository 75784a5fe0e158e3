/**
 * Names the mistake that has put members of different clusters at the addresses of one. Only the operator knows which
 * data is wanted, so no message advises giving up a directory: each remedy uses new ones.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { joinAdvice } from "../../replica/join-advice.ts";
import { type ClusterDescription, type InitialCluster, memberAt, replacementAdvice } from "../bootstrap.ts";
import type { PeerResponse } from "../query-peers.ts";
import { originOf } from "./origin.ts";

const RESTORE_FLAGS = "the same file and --initial-cluster, and its own --name and --initial-advertise-peer-urls";
const RESTORE_ALL = `Run quorate snapshot restore for each member, into a new data directory, with ${RESTORE_FLAGS}`;
const KEEP = "Keep every existing data directory until the cluster serves your data";
const JOIN = joinAdvice("start it with a new data directory");
const CHOOSE = `Choose the cluster to keep, and add the other members to it one at a time: run ${JOIN}`;

/** Throws if a member with an empty directory is about to bootstrap beside a restored one. */
export function refuseIfRestored(peer: PeerResponse, { clusterId, self }: InitialCluster, dataDir: string): void {
  if (peer.clusterId === clusterId || originOf(peer) !== "restored") return;
  const listed = memberAt(peer, self.peerUrls);
  const urls = self.peerUrls.join(",");
  const remedy =
    listed === undefined
      ? `That cluster has no member at ${urls}: run ${joinAdvice("start this member with --initial-cluster-state existing", self)}`
      : listed.name === ""
        ? `Run quorate snapshot restore for this member too, with ${RESTORE_FLAGS}, or start it with --initial-cluster-state existing to copy the data`
        : `This member has run in that cluster before, and ${replacementAdvice(listed.id)}`;
  throw new QuorateError(
    "CONFIG",
    GrpcStatus.invalidArgument,
    `the member at ${peer.url} was restored from a snapshot (${summary(peer)}), but ${dataDir} is empty, ` +
      `so this member would bootstrap a separate, empty cluster. ${remedy}. Keep the restored member's data directory`,
  );
}

/** Describes a directory that was created for fewer members than `--initial-cluster` lists. */
export function fewerMembers(own: ClusterDescription, configured: number, dataDir: string): string {
  const isRestored = originOf(own) === "restored";
  const urls = own.members.flatMap(({ peerUrls }) => peerUrls).join(", ") || "no peer URL";
  return (
    `--initial-cluster lists ${configured} members, but ${dataDir} was ` +
    `${isRestored ? "restored" : "bootstrapped"} as a cluster of ${own.members.length} (${urls}), ` +
    "so the flag is ignored and this member shares no keys or locks with the others. " +
    `${isRestored ? `${RESTORE_ALL}. Or add` : "Add"} the others one at a time: run ${JOIN}. ${KEEP}`
  );
}

/** Returns why the two members cannot be in one cluster, with the remedy, or null if they can. */
export function diagnose(own: ClusterDescription, peer: PeerResponse): string | null {
  const mistake = own.clusterId === peer.clusterId ? withSameId(own, peer) : withOtherId(own, peer);
  if (mistake === null) return null;
  return `this member (${summary(own)}) and the member at ${peer.url} (${summary(peer)}) cannot form one cluster: ${mistake}. ${KEEP}`;
}

function withOtherId(own: ClusterDescription, peer: PeerResponse): string {
  const [ours, theirs] = [originOf(own), originOf(peer)];
  if (ours === "unknown" || theirs === "unknown") return `they were bootstrapped or restored separately. ${CHOOSE}`;
  if (ours !== theirs) {
    const [restored, other] = ours === "restored" ? ["this member", peer.url] : [peer.url, "this member"];
    return (
      `${restored} was restored from a snapshot, but ${other} was not. To serve the snapshot, run quorate ` +
      `snapshot restore for each member that was not restored, into a new data directory, with ${RESTORE_FLAGS}. ` +
      `If you only meant to replace one member of a working cluster, do not restore it: use quorate member remove and ${JOIN}`
    );
  }
  const flag = differingFlag(own, peer);
  if (ours === "bootstrapped")
    return `they were bootstrapped with a different ${flag ?? "--initial-cluster"}. ${CHOOSE}`;
  if (idsOf(own).length === 1 || idsOf(peer).length === 1)
    return `they were restored separately, and one is a single-member cluster, as after a restore without --initial-cluster. ${RESTORE_ALL}`;
  const how =
    flag === null ? "from different snapshot files, or with a different --bump-revision" : `with a different ${flag}`;
  return `they were restored ${how}. ${RESTORE_ALL}`;
}

function withSameId(own: ClusterDescription, peer: PeerResponse): string | null {
  const [ours, theirs] = [own.responder, peer.responder];
  if (ours === undefined || theirs === undefined) return null;
  const isRestored = originOf(own) === "restored";
  // Equal URLs mean that this member has reached itself under another address.
  if (ours.id === theirs.id && theirs.state !== undefined && theirs.state.peerUrls !== ours.state?.peerUrls) {
    if (!isRestored) return `they run on copies of one data directory. Stop the copy, and add its member: run ${JOIN}`;
    const how = idsOf(own).length === 1 ? "without --initial-cluster" : "with the same --name";
    return `they were restored ${how}, or from copies of one data directory. ${RESTORE_ALL}`;
  }
  if (ours.bootstrapId === 0n || theirs.bootstrapId === 0n || ours.bootstrapId === theirs.bootstrapId) return null;
  if (own.removed.includes(theirs.id) || peer.removed.includes(ours.id))
    return `one has excluded the other, as --force-new-cluster and quorate repair do. ${CHOOSE}`;
  return isRestored
    ? `the snapshot was restored a second time, but not on every member. ${RESTORE_ALL}`
    : `members with empty data directories bootstrapped the cluster a second time. ${CHOOSE}; if it has no quorum, first start one of its members with --force-new-cluster`;
}

/** An initial member's ID is a hash of its peer URLs and the token. */
function differingFlag(one: ClusterDescription, other: ClusterDescription): string | null {
  if (one.engine !== other.engine) return `--engine or --phase2-quorum (${one.engine} and ${other.engine})`;
  const hasSameUrls =
    one.members.length === other.members.length && one.members.every(({ peerUrls }) => memberAt(other, peerUrls));
  const hasRemovals = one.removed.length > 0 || other.removed.length > 0;
  if (!hasSameUrls && !hasRemovals) return "--initial-cluster";
  if (idsOf(one).some((id) => idsOf(other).includes(id))) return null;
  return hasSameUrls ? "--initial-cluster-token" : "--initial-cluster or --initial-cluster-token";
}

/** Includes removed members, because a cluster may have shrunk since it was created, as with --force-new-cluster. */
function idsOf({ members, removed }: ClusterDescription): bigint[] {
  return [...members.map(({ id }) => id), ...removed];
}

function summary({ clusterId, responder }: ClusterDescription): string {
  const cluster = `cluster ${clusterId.toString(16)}`;
  // A member that has applied nothing yet would look empty.
  if (responder?.state === undefined || responder.appliedIndex === 0) return cluster;
  return `${cluster}, applied revision ${responder.state.revision}`;
}
