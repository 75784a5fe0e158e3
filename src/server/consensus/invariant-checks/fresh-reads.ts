/**
 * Checks that reads are linearizable:
 * - A read index is at least the highest index committed on any member when the read was requested.
 * - A leader serves a read itself only if no later leader had been elected by then. A lease, or a heartbeat round
 *   started after the request, ensures this.
 *
 * The second condition detects a deposed leader's read even if the new leader has not committed anything yet.
 */
import type { Effects, Input } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type ObservedGroup, type Property, violated } from "./property.ts";

/** The cluster's highest committed index and latest leader epoch when a read was requested. */
interface PendingRead {
  readonly commitIndex: number;
  readonly latestLeaderEpoch: number;
}

export class FreshReads implements Property {
  readonly name = "fresh reads";
  readonly source = "Raft thesis §6.4; etcd#741; sofa-jraft#25; tikv#964; etcd-io/raft#99";
  readonly #group: ObservedGroup;
  readonly #pending = new Map<ObservedMember, Map<number, PendingRead>>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  started(member: ObservedMember): void {
    this.#pending.set(member, new Map());
  }

  stepped(member: ObservedMember, input: Input): void {
    if (input.type !== "read") return;
    const { committed, latestLeaderEpoch } = this.#group;
    this.#pending.get(member)?.set(input.id, { commitIndex: committed.lastIndex, latestLeaderEpoch });
  }

  drained(member: ObservedMember, { reads, refused }: Effects): void {
    const pending = this.#pending.get(member);
    if (pending === undefined) return;
    for (const { id } of refused) pending.delete(id);
    for (const { id, index } of reads) {
      const request = pending.get(id);
      if (request === undefined) violated(this, member, `serves read ${id}, which is not pending`, { readId: id });
      pending.delete(id);
      if (index < request.commitIndex) {
        violated(
          this,
          member,
          `returns read index ${index}, but index ${request.commitIndex} was committed before the read was requested`,
          {
            readId: id,
            index,
            commitIndex: request.commitIndex,
          },
        );
      }
      const { leadershipEpoch } = member;
      if (leadershipEpoch > 0 && member.isLeaderOf(leadershipEpoch) && request.latestLeaderEpoch > leadershipEpoch) {
        violated(
          this,
          member,
          `serves a read as the leader of epoch ${leadershipEpoch}, but a leader of epoch ${request.latestLeaderEpoch} was elected before the read was requested`,
          {
            readId: id,
            leadershipEpoch,
            latestLeaderEpoch: request.latestLeaderEpoch,
          },
        );
      }
    }
  }
}
