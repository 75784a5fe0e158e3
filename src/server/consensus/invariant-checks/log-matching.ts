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
  readonly next: EntryRecord | null;
}

export class LogMatching implements Property {
  readonly name = "log matching";
  readonly source = "Raft figure 3; raft.tla LogMatching";
  /** The entries written so far by any member, by index. */
  readonly #seen: (EntryRecord | undefined)[] = [];

  drained(member: ObservedMember, { write }: Effects): void {
    if (write === null) return;
    const { entries, truncateFrom, snapshot } = write;
    const [firstEntry] = entries;
    if (firstEntry === undefined) return;
    const lastRetainedIndex =
      truncateFrom === null ? member.written.lastIndex : Math.min(member.written.lastIndex, truncateFrom - 1);
    let previousEpoch = member.written.epochAt(firstEntry.index - 1);
    if (snapshot !== null && snapshot.index === firstEntry.index - 1) previousEpoch = snapshot.epoch;
    else if (snapshot === null && firstEntry.index !== lastRetainedIndex + 1) {
      violated(this, member, `writes entry ${firstEntry.index}, but its log ends at index ${lastRetainedIndex}`, {
        write: write.number,
      });
    }
    for (const entry of entries) {
      if (previousEpoch !== null) this.#check(member, entry.index, { ...toRecord(entry, previousEpoch), next: null });
      previousEpoch = entry.epoch;
    }

    function toRecord(entry: (typeof entries)[number], previousEpoch: number): Omit<EntryRecord, "next"> {
      return { epoch: entry.epoch, previousEpoch, fingerprint: fingerprint(entry) };
    }
  }

  #check(member: ObservedMember, index: number, entry: EntryRecord): void {
    let existing = this.#seen[index] ?? null;
    while (existing !== null && existing.epoch !== entry.epoch) existing = existing.next;
    if (existing === null) {
      this.#seen[index] = { ...entry, next: this.#seen[index] ?? null };
    } else if (existing.fingerprint !== entry.fingerprint || existing.previousEpoch !== entry.previousEpoch) {
      violated(this, member, `writes a conflicting entry ${index} of epoch ${entry.epoch}`, {
        index,
        entryEpoch: entry.epoch,
        previousEpoch: entry.previousEpoch,
        expectedPreviousEpoch: existing.previousEpoch,
      });
    }
  }
}
