/**
 * If two logs contain an entry with the same index and epoch, they are identical up to that entry.
 *
 * Checked when an entry is written: all entries with the same index and epoch must have the same content and the same
 * preceding epoch. The property follows by induction. A write must also leave no gap in the log.
 */
import type { Effects } from "../engine.ts";
import { fingerprint } from "./fingerprint.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

interface EntryRecord {
  readonly epoch: number;
  readonly previousEpoch: number;
  readonly fingerprint: number;
  /** The next record in the list for this index, which has a different epoch. */
  readonly other: EntryRecord | null;
}

export class LogMatching implements Property {
  readonly name = "log matching";
  readonly source = "Raft figure 3; raft.tla LogMatching";
  /** The entries written so far by any member, by index. */
  readonly #seen: (EntryRecord | undefined)[] = [];

  drained(member: ObservedMember, { write }: Effects): void {
    if (write === null) return;
    const { entries, truncateFrom, snapshot } = write;
    const [first] = entries;
    if (first === undefined) return;
    const lastRetained =
      truncateFrom === null ? member.written.lastIndex : Math.min(member.written.lastIndex, truncateFrom - 1);
    let previous = member.written.epochAt(first.index - 1);
    if (snapshot !== null && snapshot.index === first.index - 1) previous = snapshot.epoch;
    else if (snapshot === null && first.index !== lastRetained + 1) {
      violated(this, member, `writes entry ${first.index} after ${lastRetained}`, { write: write.number });
    }
    for (const entry of entries) {
      if (previous !== null) this.#check(member, entry.index, { ...toRecord(entry, previous), other: null });
      previous = entry.epoch;
    }

    function toRecord(entry: (typeof entries)[number], previousEpoch: number): Omit<EntryRecord, "other"> {
      return { epoch: entry.epoch, previousEpoch, fingerprint: fingerprint(entry) };
    }
  }

  #check(member: ObservedMember, index: number, entry: EntryRecord): void {
    let known = this.#seen[index] ?? null;
    while (known !== null && known.epoch !== entry.epoch) known = known.other;
    if (known === null) {
      this.#seen[index] = { ...entry, other: this.#seen[index] ?? null };
    } else if (known.fingerprint !== entry.fingerprint || known.previousEpoch !== entry.previousEpoch) {
      violated(this, member, `writes a conflicting entry ${index} of epoch ${entry.epoch}`, {
        index,
        entryEpoch: entry.epoch,
        previousEpoch: entry.previousEpoch,
        knownPreviousEpoch: known.previousEpoch,
      });
    }
  }
}
