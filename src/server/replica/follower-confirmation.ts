/**
 * A follower that forwards lease renewals states its epoch. Since the clients sent those renewals first, this is as good as
 * its response to a heartbeat round, and with three voters the leader needs no round.
 *
 * A later leader needs the vote of this follower or of the leader. Neither had given it when the clients sent the
 * renewals, so a later leader starts its countdown after that moment.
 */
import type { MemberId } from "../../environment.ts";
import type { Status } from "../consensus/engine.ts";

/** The epoch that a follower vouches for; 0 if it may have forgotten a vote. */
export function confirmableEpoch({ role, untrusted, epoch }: Status): number {
  return role === "follower" && !untrusted ? epoch : 0;
}

/** Whether an endorsement gives this member what a linearizable read would: a quorum, and all committed entries applied. */
export function confirmsLeadership(status: Status, from: MemberId, epoch: unknown): boolean {
  if (status.role !== "leader" || status.epoch !== epoch || !status.settled || status.applied < status.commit)
    return false;
  const { voters, outgoing } = status.membership;
  if (voters.length > 3 || outgoing.length > 0 || status.phase2Quorum !== undefined) return false;
  const peer = status.peers.get(from);
  if (peer === undefined || !peer.active || peer.untrusted || peer.lostData) return false;
  return voters.includes(from) && voters.includes(status.id);
}
