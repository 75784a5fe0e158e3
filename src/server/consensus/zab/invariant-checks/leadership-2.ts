import type { MemberId } from "../../../../environment.ts";
import { DecodeError } from "../../bytes.ts";
import type { Effects } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { decodeHardState } from "../hard-state.ts";

/**
 * No two members ever start synchronisation as the leader of the same epoch. This is detected from a hard state write
 * in which a member has adopted an epoch that it accepted from itself.
 */
export class Leadership2 implements Property {
  readonly name = "leadership 2";
  readonly source = "Zab.tla Leadership2 (epochLeader)";
  readonly #leaders = new Map<number, MemberId>();

  drained(member: ObservedMember, { write }: Effects): void {
    const { role } = member.status;
    // Ignore writes by other roles, because a member that failed to establish an epoch may later adopt it as a
    // follower.
    if (write === null || write.state === null || (role !== "candidate" && role !== "leader")) return;
    const epoch = ownAdoptedEpoch(member.id, write.state);
    if (epoch === null) return;
    const knownLeader = this.#leaders.get(epoch);
    if (knownLeader === undefined) this.#leaders.set(epoch, member.id);
    else if (knownLeader !== member.id) {
      violated(
        this,
        member,
        `starts synchronisation as leader of epoch ${epoch}, but member ${knownLeader.toString(16)} already did so`,
        {
          other: knownLeader,
        },
      );
    }
  }
}

/** Returns the accepted epoch in a hard state if member `id` both proposed and adopted it, and otherwise null. */
function ownAdoptedEpoch(id: MemberId, bytes: Uint8Array): number | null {
  try {
    const { acceptedEpoch, acceptedFrom, currentEpoch } = decodeHardState(bytes);
    return acceptedFrom === id && currentEpoch === acceptedEpoch ? currentEpoch : null;
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}
