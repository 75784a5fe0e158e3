/**
 * No member removes a committed entry from its log unless a snapshot covers it, whether or not the member knows that
 * the entry is committed.
 *
 * To decide what a member knows to be committed, the check uses only the commit index of its current incarnation. A
 * commit index from before a restart may cover entries that had not reached the member's own disk.
 */
import type { Effects } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type ObservedGroup, type Property, violated } from "./property.ts";

export class CommittedEntries implements Property {
  readonly name = "committed entries are never removed";
  readonly source = "CCF consensus spec, QuorumLogInv and AppendOnlyProp; microsoft/CCF#5674";
  readonly #group: ObservedGroup;

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  drained(member: ObservedMember, { write }: Effects): void {
    if (write === null) return;
    const { truncateFrom, snapshot } = write;
    if (truncateFrom !== null) {
      if (truncateFrom <= member.knownCommit) {
        violated(
          this,
          member,
          `truncates its log from index ${truncateFrom}, but its commit index is ${member.knownCommit}`,
          {
            truncateFrom,
          },
        );
      }
      this.#checkDropped(member, truncateFrom);
    }
    if (snapshot !== null && member.written.epochAt(snapshot.index) !== snapshot.epoch) {
      this.#checkDropped(member, snapshot.index + 1);
    }
  }

  /**
   * Checks only the first dropped entry. By log matching, if any entry from `index` on is committed, then the first one
   * is.
   */
  #checkDropped(member: ObservedMember, index: number): void {
    const epoch = member.written.epochAt(index);
    if (epoch === null || index <= member.written.base.index) return;
    if (this.#group.committed.epochAt(index) !== epoch) return;
    violated(this, member, `removes committed entry ${index} of epoch ${epoch}`, { index, entryEpoch: epoch });
  }
}
