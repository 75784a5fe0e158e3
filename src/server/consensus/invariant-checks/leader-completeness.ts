/**
 * An entry committed in an epoch is in the log of every leader of a later epoch.
 *
 * A candidate that wins an old epoch late may lack entries that a newer leader committed, but it cannot commit
 * anything. Only the last entry committed in an earlier epoch is checked. In Raft and Zab, log matching then covers
 * the entries before it.
 */
import type { ObservedMember } from "./observed-member.ts";
import { type CommitAdvance, type ObservedGroup, type Property, violated } from "./property.ts";

export class LeaderCompleteness implements Property {
  readonly name = "leader completeness";
  readonly source = "Raft figure 3; raft.tla LeaderCompleteness";
  readonly #group: ObservedGroup;

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  stepped(member: ObservedMember): void {
    const { status } = member;
    if (status.role !== "leader" || member.remainsLeader) return;
    const { committed } = this.#group;
    const index = committed.lastIndexBeforeEpoch(status.epoch);
    if (index > 0) this.#checkContains(member, index, committed.epochAt(index));
  }

  /**
   * If a leader of an old epoch commits an entry late, checks that the current leaders of later epochs already have it.
   */
  advanced(member: ObservedMember, { to, firstNewIndex }: CommitAdvance): void {
    if (firstNewIndex > to) return;
    const epoch = member.engine.entryAt(to)?.epoch ?? null;
    for (const other of this.#group.members.values()) {
      if (
        other.incarnation > 0 &&
        other.status.role === "leader" &&
        other.status.epoch > member.before.epoch &&
        other !== member
      ) {
        this.#checkContains(other, to, epoch);
      }
    }
  }

  #checkContains(leader: ObservedMember, index: number, epoch: number | null): void {
    const { status, engine } = leader;
    if (index < status.firstIndex) return;
    const localEpoch = engine.entryAt(index)?.epoch ?? null;
    if (localEpoch === epoch) return;
    const description =
      localEpoch === null ? "ends before that index" : `has an entry of epoch ${localEpoch} at that index`;
    violated(
      this,
      leader,
      `is the leader of epoch ${status.epoch} but lacks committed entry ${index} of epoch ${epoch}: its log ${description}`,
      {
        index,
        entryEpoch: epoch,
        localEpoch,
        lastIndex: status.lastIndex,
      },
    );
  }
}
