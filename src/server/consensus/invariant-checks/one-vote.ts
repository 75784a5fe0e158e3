/** A member votes for at most one candidate per epoch, even across restarts. */
import type { MemberId } from "../../../environment.ts";
import type { InspectedMessage } from "../inspect.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

export class OneVote implements Property {
  readonly name = "one vote per epoch";
  readonly source = "Raft §5.2; raft.tla VotesGrantedInv (in CCF's)";
  readonly #votes = new Map<ObservedMember, Map<number, MemberId>>();

  messageSeen(sender: ObservedMember, to: MemberId, { vote, epoch }: InspectedMessage): void {
    if (vote === null) return;
    const candidate = vote === "receiver" ? to : sender.id;
    const votes = this.#votes.get(sender) ?? new Map<number, MemberId>();
    if (votes.size === 0) this.#votes.set(sender, votes);
    const previousVote = votes.get(epoch);
    if (previousVote === undefined) votes.set(epoch, candidate);
    else if (previousVote !== candidate) {
      violated(
        this,
        sender,
        `votes for member ${candidate.toString(16)} in epoch ${epoch}, but already voted for member ${previousVote.toString(16)} in that epoch`,
        {
          voteEpoch: epoch,
          candidate,
          previousVote,
        },
      );
    }
  }
}
