/**
 * An index is first committed by a leader, and only once it is durable on a quorum of the leader's membership. In Raft,
 * the entry must also be from the leader's own epoch: counting replicas of an older entry could commit an entry that a
 * later leader overwrites (Raft paper, figure 8).
 */
import type { MemberId } from "../../../environment.ts";
import type { EngineStart, Position } from "../engine.ts";
import { describeMembership, type Membership } from "../membership.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type CommitAdvance, type ObservedGroup, type Property, violated } from "./property.ts";
import { isCommitQuorum } from "./quorum.ts";

/** Returns true if a member that restarted now would recover this entry, or a snapshot that covers it. */
export type DiskProbe = (id: MemberId, position: Position) => boolean;

export class CommitRule implements Property {
  readonly name = "commit rule";
  readonly source = "Raft figure 2 and §5.4.2 (figure 8); openraft#1802; etcd#14370";
  /** If set, the property checks the actual disk contents in addition to what the members reported as durable. */
  diskProbe: DiskProbe | null = null;
  readonly #group: ObservedGroup;
  readonly #ownEpochOnly: boolean;

  /** @param ownEpochOnly whether a leader may commit only entries of its own epoch by counting replicas. */
  constructor(group: ObservedGroup, ownEpochOnly = true) {
    this.#group = group;
    this.#ownEpochOnly = ownEpochOnly;
  }

  started(member: ObservedMember, _start: EngineStart): void {
    const { lastIndex } = this.#group.committed;
    if (member.status.commit > lastIndex) {
      violated(
        this,
        member,
        `starts with commit index ${member.status.commit}, but the highest index ever committed is ${lastIndex}`,
      );
    }
  }

  advanced(member: ObservedMember, { to, firstNewIndex }: CommitAdvance): void {
    if (firstNewIndex > to) return;
    const { before, status } = member;
    // A leader that commits its own removal steps down in the same step.
    const epoch = before.role === "leader" ? before.epoch : status.role === "leader" ? status.epoch : null;
    const position = { index: to, epoch: member.engine.entryAt(to)?.epoch ?? 0 };
    if (epoch === null) {
      violated(this, member, `considers entry ${to} committed, but no leader has committed it`, { index: to });
    }
    if (this.#ownEpochOnly && position.epoch !== epoch) {
      violated(
        this,
        member,
        `commits entry ${to} of epoch ${position.epoch} by counting replicas as the leader of epoch ${epoch}`,
        {
          index: to,
          entryEpoch: position.epoch,
        },
      );
    }
    this.#checkQuorum(member, position, "acknowledged by", (id) => this.#reportedDurable(id, position));
    const { diskProbe } = this;
    if (diskProbe !== null) this.#checkQuorum(member, position, "on the disks of", (id) => diskProbe(id, position));
  }

  /**
   * Accepts a quorum of the membership before or after the step, because a leader may commit and then append a change
   * in one step.
   */
  #checkQuorum(
    leader: ObservedMember,
    { index, epoch }: Position,
    relation: string,
    hasEntry: (id: MemberId) => boolean,
  ): void {
    const { before, status, options } = leader;
    if (isCommitQuorum(before.membership, options, hasEntry) || isCommitQuorum(status.membership, options, hasEntry))
      return;
    const holders = votersOf(before.membership).filter(hasEntry);
    const holderList = holders.length === 0 ? "no member" : holders.map((id) => id.toString(16)).join(",");
    violated(
      this,
      leader,
      `commits entry ${index} of epoch ${epoch}, which is ${relation} ${holderList}, not a quorum of ${describeMembership(before.membership)}`,
      { index, entryEpoch: epoch, holders },
    );
  }

  #reportedDurable(id: MemberId, { index, epoch }: Position): boolean {
    const member = this.#group.members.get(id);
    if (member === undefined) return false;
    if (member.snapshot.index >= index || member.durable.contains(index, epoch)) return true;
    // Also count a member that had the entry when it acknowledged it, but later lost it to a fault.
    return member.lostLogs.some((log) => log.contains(index, epoch));
  }
}

function votersOf({ voters: incoming, outgoing }: Membership): MemberId[] {
  return [...new Set([...incoming, ...outgoing])];
}
