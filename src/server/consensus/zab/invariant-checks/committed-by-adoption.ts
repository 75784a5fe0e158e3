import type { MemberId } from "../../../../environment.ts";
import type { EngineStart } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type CommitAdvance, type ObservedGroup, type Property, violated } from "../../invariant-checks/property.ts";
import { isCommitQuorum } from "../../invariant-checks/quorum.ts";
import { currentEpochOf } from "./current-epoch.ts";

/**
 * Every member that counts towards a commit has durably adopted the leader's epoch. Elections compare the current epoch
 * before the last entry. A member that adopted the epoch but lacks the entry would therefore beat one that has the
 * entry but did not adopt the epoch, and the entry could be lost.
 *
 * This is not one of the specification's ten properties, because in the specification a follower acknowledges nothing
 * before NEWLEADER. In this implementation, a late follower persists the proposals that precede NEWLEADER in its
 * stream.
 */
export class CommittedByAdoption implements Property {
  readonly name = "committed by adoption";
  readonly source = "Zab (DSN 2011) §V, phases 2 and 3; Zab.tla LeaderProcessACK, LeaderProcessACKLD";
  readonly #group: ObservedGroup;
  /** The highest current epoch seen on each member's disk. */
  readonly #adopted = new Map<MemberId, number>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  /**
   * Records the adopted epoch before a restart. The disk may have lost it, but the member's earlier acknowledgements
   * were valid.
   */
  starting(member: ObservedMember, _start: EngineStart): void {
    this.#adoptedEpoch(member);
  }

  advanced(member: ObservedMember, { to, firstNewIndex }: CommitAdvance): void {
    if (firstNewIndex > to) return;
    const { before, status, options } = member;
    const epoch = before.role === "leader" ? before.epoch : status.role === "leader" ? status.epoch : null;
    // Commits by a non-leader are covered by the commit rule checker.
    if (epoch === null) return;
    const entryEpoch = member.engine.entryAt(to)?.epoch ?? 0;
    const countsTowardQuorum = (id: MemberId): boolean => {
      const peer = this.#group.members.get(id);
      if (peer === undefined || this.#adoptedEpoch(peer) < epoch) return false;
      if (peer.snapshot.index >= to || peer.durable.contains(to, entryEpoch)) return true;
      return peer.lostLogs.some((log) => log.contains(to, entryEpoch));
    };
    if (
      isCommitQuorum(before.membership, options, countsTowardQuorum) ||
      isCommitQuorum(status.membership, options, countsTowardQuorum)
    )
      return;
    const adopters = [...new Set([...before.membership.voters, ...before.membership.outgoing])].filter(
      countsTowardQuorum,
    );
    const adopterList = adopters.length === 0 ? "no member" : adopters.map((id) => id.toString(16)).join(",");
    violated(
      this,
      member,
      `commits entry ${to} in epoch ${epoch} without a quorum: the entry is stored and the epoch adopted only by ${adopterList}`,
      {
        index: to,
        entryEpoch,
        adopters,
      },
    );
  }

  #adoptedEpoch(member: ObservedMember): number {
    const recordedEpoch = this.#adopted.get(member.id) ?? 0;
    const epoch = Math.max(recordedEpoch, currentEpochOf(member.durableState));
    if (epoch > recordedEpoch) this.#adopted.set(member.id, epoch);
    return epoch;
  }
}
