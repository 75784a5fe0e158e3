/** The committed logs of any two members are equal up to the length of the shorter one. */
import type { EngineStart, Entry } from "../../engine.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type CommitAdvance, type Property, violated } from "../../invariant-checks/property.ts";

interface CommittedEntry {
  readonly epoch: number;
  readonly fingerprint: number;
}

export class PrefixConsistency implements Property {
  readonly name = "prefix consistency";
  readonly source = "Zab.tla PrefixConsistency";
  /** The first entry that any member committed at each index. */
  readonly #committed: (CommittedEntry | undefined)[] = [];

  started(member: ObservedMember, _start: EngineStart): void {
    for (let index = member.status.firstIndex; index <= member.status.commit; index++) this.#checkEntry(member, index);
  }

  advanced(member: ObservedMember, { from, to }: CommitAdvance): void {
    for (let index = Math.max(from, member.status.firstIndex); index <= to; index++) this.#checkEntry(member, index);
  }

  #checkEntry(member: ObservedMember, index: number): void {
    const entry: Entry | null = member.engine.entryAt(index);
    if (entry === null) return;
    const actual = { epoch: entry.epoch, fingerprint: fingerprint(entry) };
    const expected = this.#committed[index];
    if (expected === undefined) this.#committed[index] = actual;
    else if (expected.epoch !== actual.epoch || expected.fingerprint !== actual.fingerprint) {
      violated(
        this,
        member,
        `commits an entry at index ${index} (epoch ${actual.epoch}) that differs from the one another member committed`,
        {
          index,
          knownEpoch: expected.epoch,
        },
      );
    }
  }
}
