/** Within an incarnation, the commit index never decreases and never exceeds the last log index. */
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

export class MonotonicCommit implements Property {
  readonly name = "monotonic commit index";
  readonly source = "Raft figure 2 (commitIndex); LogCabin checkDelta; CCF MonoLogInv";

  started(member: ObservedMember): void {
    this.#checkWithinLog(member);
  }

  stepped(member: ObservedMember): void {
    const { before, status } = member;
    if (status.commit < before.commit)
      violated(this, member, `decreased its commit index from ${before.commit} to ${status.commit}`);
    this.#checkWithinLog(member);
  }

  #checkWithinLog(member: ObservedMember): void {
    const { commit, lastIndex } = member.status;
    if (commit > lastIndex)
      violated(this, member, `has commit index ${commit}, but its log ends at index ${lastIndex}`);
  }
}
