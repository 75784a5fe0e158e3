/** A snapshot's position is that of a committed entry, and its membership is the one in effect there. */
import type { Effects, EngineStart, Input, SnapshotMeta } from "../engine.ts";
import { describeMembership, sameMembership } from "../membership.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type ObservedGroup, type Property, violated } from "./property.ts";

export class SnapshotSafety implements Property {
  readonly name = "snapshots are committed state";
  readonly source = "Raft §7, figure 13; openraft#1930; etcd-io/raft TestRestore*";
  readonly #group: ObservedGroup;

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  started(member: ObservedMember, { snapshot }: EngineStart): void {
    if (snapshot !== null) this.#check(member, snapshot, "starts from");
  }

  stepped(member: ObservedMember, input: Input): void {
    if (input.type === "compact") this.#check(member, input.snapshot, "takes");
    else if (input.type === "snapshotReceived") this.#check(member, input.snapshot, "receives");
  }

  drained(member: ObservedMember, { installSnapshot, write }: Effects): void {
    if (installSnapshot !== null) this.#check(member, installSnapshot, "installs");
    if (write !== null && write.snapshot !== null) this.#check(member, write.snapshot, "resets its log to");
  }

  #check(member: ObservedMember, { index, epoch, membership }: SnapshotMeta, action: string): void {
    const { committed } = this.#group;
    const description = `${action} a snapshot at index ${index} of epoch ${epoch}`;
    const committedEpoch = committed.epochAt(index);
    if (committedEpoch !== epoch) {
      const actual =
        committedEpoch === null
          ? `the highest committed index is ${committed.lastIndex}`
          : `the committed entry at that index has epoch ${committedEpoch}`;
      violated(this, member, `${description}, but ${actual}`, { index, snapshotEpoch: epoch, committedEpoch });
    }
    const expected = committed.membershipAt(index);
    if (expected === null || sameMembership(expected, membership)) return;
    violated(
      this,
      member,
      `${description} with ${describeMembership(membership)}, but the committed membership at that index is ${describeMembership(expected)}`,
      { index, membership, expected },
    );
  }
}
