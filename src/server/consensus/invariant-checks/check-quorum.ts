/**
 * Check-quorum: a leader that has lost contact with a quorum steps down. It cannot commit, and the followers that still
 * receive its heartbeats would never start an election, so the cluster would stay unavailable.
 *
 * Time excludes process pauses (`ObservedMember.runningMs`), and the limit is far above what any protocol needs.
 */
import type { MemberId } from "../../../environment.ts";
import type { Input } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";
import { isCommitQuorum } from "./quorum.ts";

/** Number of election timeouts within which a leader must detect the loss of its quorum. */
const GRACE_TIMEOUTS = 4;

/** A leader's contact with its peers during its epoch. */
interface QuorumContact {
  readonly epoch: number;
  /** When the last message from each peer arrived, in the leader's `runningMs`. */
  readonly lastMessageAt: Map<MemberId, number>;
  /** When a quorum was last active. */
  lastQuorumAt: number;
}

export class CheckQuorum implements Property {
  readonly name = "check-quorum";
  readonly source = "Raft thesis §6.2; Howard and Abraham, Raft does not guarantee liveness (2020)";
  readonly #contacts = new Map<ObservedMember, QuorumContact>();

  started(member: ObservedMember): void {
    this.#contacts.delete(member);
  }

  stepped(member: ObservedMember, input: Input): void {
    const { status, runningMs } = member;
    if (status.role !== "leader") return;
    if (input.type === "message") this.#contactOf(member).lastMessageAt.set(input.from, runningMs);
    else if (input.type === "frameProgress" || input.type === "peerWaiting")
      this.#contactOf(member).lastMessageAt.set(input.peer, runningMs);
    else if (input.type === "tick") this.#check(member, this.#contactOf(member));
  }

  #contactOf(member: ObservedMember): QuorumContact {
    const { status, runningMs } = member;
    const existing = this.#contacts.get(member);
    if (existing !== undefined && existing.epoch === status.epoch) return existing;
    const contact = { epoch: status.epoch, lastMessageAt: new Map<MemberId, number>(), lastQuorumAt: runningMs };
    this.#contacts.set(member, contact);
    return contact;
  }

  #check(member: ObservedMember, contact: QuorumContact): void {
    const { status, runningMs, options } = member;
    const { electionTimeoutMs } = options;
    const isRecentlyActive = (id: MemberId): boolean =>
      id === member.id || (contact.lastMessageAt.get(id) ?? Number.NEGATIVE_INFINITY) >= runningMs - electionTimeoutMs;
    if (isCommitQuorum(status.membership, options, isRecentlyActive)) contact.lastQuorumAt = runningMs;
    const silentMs = runningMs - contact.lastQuorumAt;
    if (silentMs <= GRACE_TIMEOUTS * electionTimeoutMs) return;
    violated(
      this,
      member,
      `is still the leader of epoch ${status.epoch} after having no active quorum for ${Math.round(silentMs)} ms (election timeout ${electionTimeoutMs} ms)`,
      { silentMs },
    );
  }
}
