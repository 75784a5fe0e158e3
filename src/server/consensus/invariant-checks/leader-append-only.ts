/** A leader never overwrites or truncates its own log, or replaces it with a snapshot. Compaction is allowed. */
import type { Effects } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

export class LeaderAppendOnly implements Property {
  readonly name = "leader append-only";
  readonly source = "Raft figure 3; LogCabin RaftConsensusInvariants checkDelta";

  stepped(member: ObservedMember): void {
    const { before, status } = member;
    if (member.remainsLeader && status.lastIndex < before.lastIndex) {
      violated(
        this,
        member,
        `decreased its last index from ${before.lastIndex} to ${status.lastIndex} while it was the leader`,
      );
    }
  }

  drained(member: ObservedMember, { write }: Effects): void {
    if (write === null || member.leadershipEpoch === 0 || !member.isLeaderOf(member.leadershipEpoch)) return;
    const { truncateFrom, snapshot } = write;
    if (truncateFrom === null && snapshot === null) return;
    const description =
      truncateFrom === null ? "replaces its log with a snapshot" : `truncates its log from index ${truncateFrom}`;
    violated(this, member, `${description} while it is the leader of epoch ${member.leadershipEpoch}`, {
      truncateFrom,
      snapshot,
    });
  }
}
