/**
 * Checks that membership changes are safe:
 * - The quorums of consecutive memberships in a log intersect.
 * - A leader starts a change only after it has committed an entry of its own epoch, and after the previous change is
 *   committed. Otherwise successive leaders could each change a different member and end up with disjoint quorums.
 * - A member's active membership is in its log, so a truncated change has no effect.
 */
import type { MemberId } from "../../../environment.ts";
import { type Effects, type EngineStart, EntryKind } from "../engine.ts";
import {
  decodeMembershipEntry,
  describeMembership,
  emptyMembership,
  type Membership,
  majority,
  sameMembership,
} from "../membership.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type ObservedGroup, type Property, violated } from "./property.ts";

interface MembershipRecord {
  readonly index: number;
  readonly membership: Membership;
}

/** The memberships in a member's written log, in index order. The first is the snapshot's, or the empty membership. */
type MembershipHistory = MembershipRecord[];

export class ConfigurationSafety implements Property {
  readonly name = "configuration safety";
  readonly source = "Raft thesis §4.1, §4.3 and its erratum (raft-dev t4xj6dJTP6E); etcd#7625; openraft PR#2051, #920";
  readonly #group: ObservedGroup;
  readonly #histories = new Map<ObservedMember, MembershipHistory>();
  /** The index of each leader's latest membership change, until its entry is issued in a write. */
  readonly #unwrittenChanges = new Map<ObservedMember, number>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  started(member: ObservedMember, { snapshot, entries }: EngineStart): void {
    const history: MembershipHistory = [
      { index: snapshot?.index ?? 0, membership: snapshot?.membership ?? emptyMembership },
    ];
    for (const { index, kind, data } of entries) {
      if (kind === EntryKind.membership) history.push({ index, membership: decodeMembershipEntry(data).membership });
    }
    this.#histories.set(member, history);
    this.#unwrittenChanges.delete(member);
  }

  /** Checks the changes that a leader proposes. While it leads, nothing else can change its membership. */
  stepped(member: ObservedMember): void {
    const { before, status } = member;
    if (!member.remainsLeader || status.membership === before.membership) return;
    const previous = this.#unwrittenChanges.get(member) ?? this.#histories.get(member)?.at(-1)?.index ?? 0;
    let index = status.lastIndex;
    while (index > before.lastIndex && member.engine.entryAt(index)?.kind !== EntryKind.membership) index--;
    this.#unwrittenChanges.set(member, index);
    const change = `changes the membership at index ${index}`;
    if (previous > status.commit) {
      violated(this, member, `${change} before the previous change at index ${previous} is committed`, {
        index,
        previous,
      });
    }
    const committedEpoch = this.#group.committed.epochAt(status.commit);
    if (committedEpoch !== status.epoch) {
      violated(this, member, `${change} before it has committed an entry of its epoch ${status.epoch}`, {
        index,
        committedEpoch,
      });
    }
  }

  drained(member: ObservedMember, { write }: Effects): void {
    const history = this.#histories.get(member);
    if (write === null || history === undefined) return;
    const { snapshot, truncateFrom, entries } = write;
    if (snapshot !== null) {
      const isLogRetained = member.written.epochAt(snapshot.index) === snapshot.epoch;
      const retained = isLogRetained ? history.filter(({ index }) => index > snapshot.index) : [];
      history.splice(0, history.length, { index: snapshot.index, membership: snapshot.membership }, ...retained);
    }
    while (truncateFrom !== null && history.length > 1 && (history.at(-1) as MembershipRecord).index >= truncateFrom)
      history.pop();
    for (const { index, kind, data } of entries) {
      if (kind !== EntryKind.membership) continue;
      const { membership } = decodeMembershipEntry(data);
      const previous = (history.at(-1) as MembershipRecord).membership;
      if (!quorumsIntersect(previous, membership)) {
        const [from, to] = [describeMembership(previous), describeMembership(membership)];
        violated(
          this,
          member,
          `changes the membership at index ${index} from ${from} to ${to}, but their quorums do not intersect`,
          {
            index,
          },
        );
      }
      history.push({ index, membership });
    }
    this.#unwrittenChanges.delete(member);
    const { membership: active } = member.status;
    // Only a truncation or a snapshot can remove the active membership from the log.
    if (
      (truncateFrom === null && snapshot === null) ||
      history.some((record) => sameMembership(record.membership, active))
    )
      return;
    violated(this, member, `uses ${describeMembership(active)}, which is no longer in its log`, {
      membership: active,
    });
  }
}

/**
 * Returns true only if every quorum of `a` intersects every quorum of `b`, or if `a` is empty (before bootstrap). A
 * joint quorum contains a majority of both its voter sets, so it is enough that the majorities of one set from each
 * membership intersect.
 */
export function quorumsIntersect(a: Membership, b: Membership): boolean {
  if (a.voters.length === 0) return true;
  const sets = (m: Membership): (readonly MemberId[])[] => [m.voters, m.outgoing].filter(({ length }) => length > 0);
  return sets(a).some((one) => sets(b).some((other) => majoritiesIntersect(one, other)));
}

/**
 * Whether every majority of `a` intersects every majority of `b`. Disjoint majorities exist exactly if the sets share
 * enough members to complete both majorities without using a member twice.
 */
function majoritiesIntersect(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  const common = a.filter((id) => b.includes(id)).length;
  const commonNeeded = (size: number): number => Math.max(0, majority(size) - (size - common));
  return commonNeeded(a.length) + commonNeeded(b.length) > common;
}
