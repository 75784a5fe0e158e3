/**
 * Once an entry is committed at an index, no member ever commits a different one there, across restarts, snapshots and
 * epochs. Each member emits committed entries in order, once per incarnation. State machines that have applied the same
 * entries are equal.
 */
import type { Effects, EngineStart } from "../engine.ts";
import { fingerprint } from "./fingerprint.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type CommitAdvance, type ObservedGroup, type Property, violated } from "./property.ts";

export class StateMachineSafety implements Property {
  readonly name = "state machine safety";
  readonly source = "Raft figure 3; raft.tla StateMachineSafety";
  readonly #group: ObservedGroup;
  /** The state's fingerprint at each index, as reported by the first member to apply it. */
  readonly #fingerprints = new Map<number, { readonly fingerprint: number | string; readonly memberId: bigint }>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  started(member: ObservedMember, _start: EngineStart): void {
    const { status, engine } = member;
    if (status.commit >= status.firstIndex)
      this.#checkEpoch(member, status.commit, engine.entryAt(status.commit)?.epoch ?? null);
  }

  advanced(member: ObservedMember, { from, to, firstNewIndex }: CommitAdvance): void {
    const { committed } = this.#group;
    for (let index = Math.max(from, member.status.firstIndex); index <= to && index < firstNewIndex; index++) {
      const entry = member.engine.entryAt(index);
      this.#checkEpoch(member, index, entry?.epoch ?? null);
      if (entry !== null && fingerprint(entry) !== committed.fingerprintAt(index)) {
        violated(this, member, `commits a conflicting entry ${index} of epoch ${entry.epoch}`, { index });
      }
    }
  }

  drained(member: ObservedMember, { committed, installSnapshot }: Effects): void {
    let emittedIndex = member.emittedIndex;
    if (installSnapshot !== null) {
      if (installSnapshot.index <= emittedIndex) {
        violated(
          this,
          member,
          `installs a snapshot at index ${installSnapshot.index}, but has already emitted entries up to index ${emittedIndex}`,
          {
            index: installSnapshot.index,
          },
        );
      }
      emittedIndex = installSnapshot.index;
    }
    for (const entry of committed) {
      if (entry.index !== emittedIndex + 1) {
        violated(this, member, `emits entry ${entry.index} out of order, expected entry ${emittedIndex + 1}`, {
          index: entry.index,
        });
      }
      this.#checkEpoch(member, entry.index, entry.epoch);
      // If the log still holds this same object, it was already checked on commit and need not be hashed again.
      if (
        member.engine.entryAt(entry.index) !== entry &&
        fingerprint(entry) !== this.#group.committed.fingerprintAt(entry.index)
      ) {
        violated(this, member, `emits an entry at index ${entry.index} that differs from the committed entry`, {
          index: entry.index,
        });
      }
      emittedIndex = entry.index;
    }
  }

  applied(member: ObservedMember, index: number, state: number | string): void {
    if (index > member.emittedIndex) {
      violated(
        this,
        member,
        `applied index ${index}, but has emitted entries only up to index ${member.emittedIndex}`,
        { index },
      );
    }
    const expected = this.#fingerprints.get(index);
    if (expected === undefined) this.#fingerprints.set(index, { fingerprint: state, memberId: member.id });
    else if (expected.fingerprint !== state) {
      violated(
        this,
        member,
        `has a different state after entry ${index} than member ${expected.memberId.toString(16)}`,
        {
          index,
          other: expected.memberId,
          fingerprint: state,
          otherFingerprint: expected.fingerprint,
        },
      );
    }
  }

  #checkEpoch(member: ObservedMember, index: number, epoch: number | null): void {
    const committedEpoch = this.#group.committed.epochAt(index);
    if (epoch === committedEpoch) return;
    const actual = committedEpoch === null ? "is not committed" : `was committed with epoch ${committedEpoch}`;
    violated(this, member, `considers entry ${index} of epoch ${epoch} committed, but that index ${actual}`, {
      index,
      committedEpoch,
    });
  }
}
