/**
 * A follower includes its epoch when it forwards lease renewals. It reads the epoch after the clients sent those
 * renewals, so the epoch is equivalent to the follower's response to a heartbeat round. With up to three voters, the
 * leader and that follower form a quorum, and the leader can skip the round.
 *
 * A later leader needs the vote of this follower or of the current leader. Neither had cast that vote when the clients
 * sent the renewals, so a later leader starts counting down the leases after that moment.
 */
import type { MemberId } from "../../environment.ts";
import type { Status } from "../consensus/engine.ts";

/**
 * Returns the epoch that this member can confirm to the leader, or 0 if it is not a follower or may have lost a vote
 * from its disk.
 */
export function confirmableEpoch({ role, untrusted, epoch }: Status): number {
  return role === "follower" && !untrusted ? epoch : 0;
}

/**
 * Returns true if the epoch sent by follower `from` gives this member the guarantees of a linearizable read: a quorum
 * confirms its leadership, and all committed entries are applied.
 */
export function confirmsLeadership(status: Status, from: MemberId, epoch: unknown): boolean {
  if (status.role !== "leader" || status.epoch !== epoch || !status.settled || status.applied < status.commit)
    return false;
  const { voters, outgoing } = status.membership;
  if (voters.length > 3 || outgoing.length > 0 || status.phase2Quorum !== undefined) return false;
  const peer = status.peers.get(from);
  if (peer === undefined || !peer.active || peer.untrusted || peer.lostData) return false;
  return voters.includes(from) && voters.includes(status.id);
}
