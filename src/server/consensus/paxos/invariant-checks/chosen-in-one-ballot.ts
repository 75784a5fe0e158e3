/**
 * Checks that a leader decides a slot only after a phase 2 quorum has durably accepted it in that leader's ballot. A
 * quorum that holds the same value from different ballots is not enough, because a later leader may select another
 * value.
 *
 * This check records only the highest ballot per acceptor and slot, which may have replaced an acceptance in the
 * leader's ballot. It therefore also counts an acceptance in a higher ballot, and is weaker than the rule above.
 */

import type { Input } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type CommitAdvance, type ObservedGroup, type Property, violated } from "../../invariant-checks/property.ts";
import { isCommitQuorum } from "../../invariant-checks/quorum.ts";
import { describeMembership, type Membership } from "../../membership.ts";
import { Ballots } from "../ballots.ts";
import { decodeHardState } from "../hard-state.ts";

/** The acceptances that one acceptor has persisted so far, across restarts. */
class Acceptances {
  /** The highest round in which each slot was accepted, indexed by slot. */
  readonly rounds: (number | undefined)[] = [];
  #state: Uint8Array | null = null;
  #ballots = new Ballots();

  /** Records the member's durable acceptances from slot `firstSlot` onwards. */
  record({ durableState, durable }: ObservedMember, firstSlot: number): void {
    if (durableState !== this.#state) {
      this.#state = durableState;
      this.#ballots = new Ballots(durableState === null ? [] : decodeHardState(durableState).runs);
    }
    for (let slot = firstSlot; slot <= durable.lastIndex; slot++) {
      const round = this.#ballots.at(slot);
      if (round > (this.rounds[slot] ?? 0)) this.rounds[slot] = round;
    }
  }
}

export class ChosenInOneBallot implements Property {
  readonly name = "chosen in one ballot";
  readonly source = "Paxos.tla, ChosenAt; Lamport, The Part-Time Parliament, B2";
  readonly #group: ObservedGroup;
  readonly #acceptances = new Map<bigint, Acceptances>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  started(member: ObservedMember): void {
    this.#recordAcceptances(member);
  }

  stepped(member: ObservedMember, input: Input): void {
    if (input.type === "durable") this.#recordAcceptances(member);
  }

  #recordAcceptances(member: ObservedMember): void {
    const acceptances = this.#acceptances.get(member.id) ?? new Acceptances();
    this.#acceptances.set(member.id, acceptances);
    acceptances.record(member, this.#group.committed.lastIndex + 1);
  }

  advanced(member: ObservedMember, { to, firstNewIndex }: CommitAdvance): void {
    if (firstNewIndex > to) return;
    this.#recordAcceptances(member);
    const { before, status, options } = member;
    const round = before.role === "leader" ? before.epoch : status.epoch;
    for (let slot = firstNewIndex; slot <= to; slot++) {
      const accepted = (id: bigint): boolean => (this.#acceptances.get(id)?.rounds[slot] ?? 0) >= round;
      // A step may decide slots and then change the membership, so a quorum of either membership is sufficient.
      if ([before.membership, status.membership].some((membership) => isCommitQuorum(membership, options, accepted)))
        continue;
      const acceptors = formatAcceptors(before.membership, accepted);
      const description = `decides slot ${slot} in round ${round}, durably accepted by ${acceptors}`;
      violated(this, member, `${description}, which is not a quorum of ${describeMembership(before.membership)}`, {
        slot,
        round,
      });
    }
  }
}

function formatAcceptors({ voters }: Membership, accepted: (id: bigint) => boolean): string {
  const ids = voters.filter(accepted).map((id) => id.toString(16));
  return ids.length === 0 ? "no voter" : ids.join(",");
}
