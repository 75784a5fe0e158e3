/**
 * A new leader has durable votes for its epoch from a quorum of its membership. With `EngineOptions.flexibleQuorum`,
 * those voters must also intersect every commit quorum. Election safety relies on this, so the check can detect a bug
 * before a second leader is elected.
 *
 * A voter that moves to a later epoch before its vote is persisted never writes that vote. The vote still counts,
 * because the later epoch on disk also prevents a second vote in the earlier one.
 */
import type { MemberId } from "../../../environment.ts";
import type { InspectedMessage } from "../inspect.ts";
import { describeMembership } from "../membership.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type ObservedGroup, type Property, violated } from "./property.ts";
import { isElectionQuorum } from "./quorum.ts";

export class ElectedByQuorum implements Property {
  readonly name = "elected by a quorum";
  readonly source = "Raft §5.2; raft.tla BecomeLeader; xnnyygn/xraft#27; Howard et al., Flexible Paxos (2016)";
  readonly #group: ObservedGroup;
  /** The candidate that each voter sent its vote to, by voter and epoch. */
  readonly #sentVotes = new Map<MemberId, Map<number, MemberId>>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  messageSeen(sender: ObservedMember, to: MemberId, { vote, epoch }: InspectedMessage): void {
    if (vote !== "receiver") return;
    const votes = this.#sentVotes.get(sender.id) ?? new Map<number, MemberId>();
    this.#sentVotes.set(sender.id, votes.set(epoch, to));
  }

  stepped(member: ObservedMember): void {
    const { before, status, options } = member;
    if (status.role !== "leader" || member.remainsLeader) return;
    const votedForMember = (id: MemberId): boolean => this.#durableVote(id, status.epoch) === member.id;
    if (isElectionQuorum(before.membership, options, votedForMember)) return;
    const { voters, outgoing } = before.membership;
    const supporters = [...new Set([...voters, ...outgoing])].filter(votedForMember);
    const supporterList = supporters.length === 0 ? "no member" : supporters.map((id) => id.toString(16)).join(",");
    const membershipText = describeMembership(before.membership);
    violated(
      this,
      member,
      `became the leader of epoch ${status.epoch} with durable votes from ${supporterList}, not a quorum of ${membershipText}`,
      { supporters },
    );
  }

  #durableVote(id: MemberId, epoch: number): MemberId | undefined {
    const voter = this.#group.members.get(id);
    const persistedVote = voter?.durableVotes.get(epoch);
    if (persistedVote !== undefined || voter === undefined || voter.durableEpoch <= epoch) return persistedVote;
    return this.#sentVotes.get(id)?.get(epoch);
  }
}
