/**
 * A member persists state before it sends a message that depends on it: votes, acknowledged entries, the log that a
 * candidate advertises, and lease promises. A message that waits for a write (`Outbound.requiredWrite`) is sent only
 * once that write is durable.
 */
import type { MemberId } from "../../../environment.ts";
import type { Effects, Outbound } from "../engine.ts";
import type { InspectedMessage } from "../inspect.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type ObservedGroup, type Property, violated } from "./property.ts";

export class PersistBeforeSend implements Property {
  readonly name = "persist before send";
  readonly source =
    "Raft figure 2 (persistent state); etcd-io/raft send(); openraft io_ordering; NodeDB-Lab/nodedb#161";
  readonly #group: ObservedGroup;
  /** Messages that wait for a write, keyed by their `pieces` array. */
  readonly #waiting = new WeakMap<
    readonly Uint8Array[],
    { readonly incarnation: number; readonly requiredWrite: number }
  >();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  drained(member: ObservedMember, { messages }: Effects): void {
    const { incarnation, durableWrite } = member;
    for (const { pieces, requiredWrite } of messages)
      if (requiredWrite > durableWrite) this.#waiting.set(pieces, { incarnation, requiredWrite });
  }

  sent(sender: ObservedMember, { to, pieces }: Pick<Outbound, "to" | "pieces">): void {
    const waiting = this.#waiting.get(pieces);
    if (
      waiting === undefined ||
      (waiting.incarnation === sender.incarnation && waiting.requiredWrite <= sender.durableWrite)
    )
      return;
    violated(
      this,
      sender,
      `sends member ${to.toString(16)} a message that requires write ${waiting.requiredWrite}, but its last durable write is ${sender.durableWrite}`,
      {
        to,
        requiredWrite: waiting.requiredWrite,
        durableWrite: sender.durableWrite,
        messageIncarnation: waiting.incarnation,
      },
    );
  }

  messageSeen(sender: ObservedMember, to: MemberId, message: InspectedMessage): void {
    const { type, epoch, vote, durableIndex, leaseDurationMs } = message;
    if (leaseDurationMs > sender.durableLeaseMs) {
      violated(
        this,
        sender,
        `sends member ${to.toString(16)} a lease promise of ${leaseDurationMs} ms, but has persisted only ${sender.durableLeaseMs} ms`,
        { to, leaseDurationMs },
      );
    }
    // Once a later epoch is durable, the member never takes part in this one again, so a crash cannot undo the message.
    if (sender.durableEpoch > epoch) return;
    if (vote !== null) {
      const candidate = vote === "receiver" ? to : sender.id;
      if (sender.durableVotes.get(epoch) !== candidate) {
        violated(
          this,
          sender,
          `sends a message (${type}) with a vote for member ${candidate.toString(16)} in epoch ${epoch}, but the vote is not durable`,
          {
            candidate,
            voteEpoch: epoch,
            durableEpoch: sender.durableEpoch,
          },
        );
      }
    }
    if (durableIndex > 0 && !this.#isDurable(sender, message)) {
      violated(
        this,
        sender,
        `reports entry ${durableIndex} as durable in a message (${type}) of epoch ${epoch}, but its durable log ends at index ${sender.durable.lastIndex}`,
        {
          to,
          index: durableIndex,
          durableLastIndex: sender.durable.lastIndex,
          durableEntryEpoch: sender.durable.epochAt(durableIndex),
        },
      );
    }
  }

  #isDurable(sender: ObservedMember, { epoch, durableIndex, durableIndexEpoch }: InspectedMessage): boolean {
    if (sender.snapshot.index >= durableIndex) return true;
    const expectedEpoch = durableIndexEpoch ?? this.#epochInLeaderLog(epoch, durableIndex);
    // A candidate's log may be truncated before its request is sent, so it is enough that an earlier durable log had
    // the entry.
    return [sender.durable, ...sender.formerLogs, ...sender.lostLogs].some(
      (log) => log.lastIndex >= durableIndex && (expectedEpoch === null || log.contains(durableIndex, expectedEpoch)),
    );
  }

  /** Returns the epoch of the entry at `index` in the log of this epoch's leader, or null if unknown. */
  #epochInLeaderLog(epoch: number, index: number): number | null {
    for (const member of this.#group.members.values()) {
      if (member.incarnation > 0 && member.isLeaderOf(epoch)) return member.written.epochAt(index);
    }
    return null;
  }
}
