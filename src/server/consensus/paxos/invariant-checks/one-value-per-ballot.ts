/**
 * Checks that a slot has at most one value per round, across all trusted acceptors and restarts. Also checks that holes
 * have round 0 and undecided values do not.
 */
import type { Effects, EngineStart, Entry } from "../../engine.ts";
import { EntryKind } from "../../engine.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { Ballots } from "../ballots.ts";
import { decodeHardState } from "../hard-state.ts";

export class OneValuePerBallot implements Property {
  readonly name = "one value per ballot and slot";
  readonly source = "Lamport, The Part-Time Parliament, B3; Voting.tla, OneValuePerBallot";
  /** For each slot, the fingerprint of the value accepted in each round. */
  readonly #values: (Map<number, number> | undefined)[] = [];
  readonly #ballots = new Map<ObservedMember, Ballots>();

  started(member: ObservedMember, { state }: EngineStart): void {
    this.#ballots.set(member, new Ballots(state === null ? [] : decodeHardState(state).runs));
  }

  drained(member: ObservedMember, { write }: Effects): void {
    // Skip untrusted members. Their acceptances may be wrong and do not count towards a quorum.
    if (write === null || member.engine.status.untrusted) return;
    if (write.state === null) {
      for (const entry of write.entries) this.#check(member, entry);
      return;
    }
    const { runs } = decodeHardState(write.state);
    this.#ballots.set(member, new Ballots(runs));
    const { firstIndex, lastIndex } = member.status;
    for (let slot = Math.max(firstIndex, runs[0]?.startSlot ?? 1); slot <= lastIndex; slot++) {
      const entry = member.engine.entryAt(slot);
      if (entry !== null) this.#check(member, entry);
    }
  }

  #check(member: ObservedMember, entry: Entry): void {
    const { index, kind } = entry;
    const round = this.#ballots.get(member)?.at(index) ?? 0;
    const isHole = kind === EntryKind.hole;
    if (isHole !== (round === 0) && (isHole || index > member.status.commit)) {
      const description = isHole ? "a hole" : `a value of epoch ${entry.epoch}`;
      violated(this, member, `has ${description} in slot ${index}, accepted in round ${round}`, { slot: index, round });
    }
    if (round === 0) return;
    const value = fingerprint(entry);
    const values = this.#values[index] ?? new Map<number, number>();
    this.#values[index] = values;
    const known = values.get(round);
    if (known === undefined) values.set(round, value);
    else if (known !== value) {
      violated(this, member, `accepts a second value in slot ${index} in round ${round}`, {
        slot: index,
        round,
        entryEpoch: entry.epoch,
      });
    }
  }
}
