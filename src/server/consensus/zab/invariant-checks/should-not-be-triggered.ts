/**
 * Detects the events that the specification marks as impossible: a proposal that leaves a gap in its epoch or reuses a
 * zxid, a proposal sent by a member other than the epoch's leader, and a follower's response (ackEpoch, ack or pong)
 * sent by that leader.
 *
 * Also records the proposals that other properties read.
 */
import type { MemberId } from "../../../../environment.ts";
import type { EngineStart, Input } from "../../engine.ts";
import type { InspectedMessage } from "../../inspect.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import type { Proposals } from "./proposals.ts";

const responseTypes: ReadonlySet<string> = new Set(["ackEpoch", "ack", "pong"]);

export class ShouldNotBeTriggered implements Property {
  readonly name = "should not be triggered";
  readonly source = "Zab.tla ShouldNotBeTriggered (violatedInvariants: proposalInconsistent, messageIllegal)";
  readonly #proposals: Proposals;
  /** The member that sends proposals in each epoch. */
  readonly #proposers = new Map<number, MemberId>();

  constructor(proposals: Proposals) {
    this.#proposals = proposals;
  }

  /** Records the genesis entries as proposals, because no leader proposed them. */
  started(member: ObservedMember, { entries }: EngineStart): void {
    if (member.incarnation > 1) return;
    for (const entry of entries) if (entry.index <= member.status.commit) this.#proposals.add(entry);
  }

  stepped(member: ObservedMember, _input: Input): void {
    const { before, status, engine } = member;
    if (status.role !== "leader" && before.role !== "leader") return;
    for (let index = Math.max(before.lastIndex + 1, status.firstIndex); index <= status.lastIndex; index++) {
      const entry = engine.entryAt(index);
      if (entry === null || this.#proposals.add(entry)) continue;
      violated(this, member, `proposes entry ${index} of epoch ${entry.epoch}, which leaves a gap or reuses a zxid`, {
        index,
      });
    }
  }

  /**
   * Several members may prepare the same epoch and send LEADERINFO, but only the one that gets a quorum may send
   * proposals.
   */
  messageSeen(sender: ObservedMember, to: MemberId, { type, epoch }: InspectedMessage): void {
    const isProposal = type === "propose";
    if (!isProposal && !responseTypes.has(type)) return;
    const proposer = this.#proposers.get(epoch);
    if (isProposal && proposer === undefined) this.#proposers.set(epoch, sender.id);
    else if (proposer !== undefined && isProposal !== (proposer === sender.id))
      this.#reportIllegalMessage(sender, to, type, epoch, proposer);
  }

  #reportIllegalMessage(sender: ObservedMember, to: MemberId, type: string, epoch: number, leader: MemberId): never {
    const description = `sends ${type} to member ${to.toString(16)} in epoch ${epoch}, whose leader is member ${leader.toString(16)}`;
    violated(this, sender, description, { to, type, messageEpoch: epoch, leader });
  }
}
