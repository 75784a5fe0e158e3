/** Checks that at most one value is decided per slot, across members, restarts and snapshots. */
import type { EngineStart } from "../../engine.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type CommitAdvance, type Property, violated } from "../../invariant-checks/property.ts";

export class SlotConsistency implements Property {
  readonly name = "slot consistency";
  readonly source = "Lamport, Paxos Made Simple §2.1; Consensus.tla and Paxos.tla, Consistency";
  /** For each slot, the decided value and the first member that decided it. */
  readonly #decided: (
    | { readonly epoch: number; readonly fingerprint: number; readonly decidedBy: bigint }
    | undefined
  )[] = [];

  started(member: ObservedMember, { snapshot }: EngineStart): void {
    this.#check(member, (snapshot?.index ?? 0) + 1, member.status.commit);
  }

  advanced(member: ObservedMember, { from, to }: CommitAdvance): void {
    this.#check(member, from, to);
  }

  #check(member: ObservedMember, firstSlot: number, lastSlot: number): void {
    for (let slot = Math.max(firstSlot, member.status.firstIndex); slot <= lastSlot; slot++) {
      const entry = member.engine.entryAt(slot);
      if (entry === null) continue;
      const value = { epoch: entry.epoch, fingerprint: fingerprint(entry), decidedBy: member.id };
      const known = this.#decided[slot];
      if (known === undefined) this.#decided[slot] = value;
      else if (known.epoch !== value.epoch || known.fingerprint !== value.fingerprint) {
        const decidedBy = known.decidedBy.toString(16);
        violated(this, member, `decides a different value in slot ${slot} than member ${decidedBy} did`, {
          slot,
          value,
          known,
        });
      }
    }
  }
}
