/**
 * Any quorum of a membership meets any quorum of the one that follows it in a log; a leader begins a change only when it
 * has committed an entry of its own epoch and the change before is committed. Without the last two, leaders that follow
 * each other may each change another member and end with quorums that share nobody. And what a member goes by is in its
 * log: a change that was dropped from it is void.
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

/** The memberships in a member's log as written, ascending; the first is the snapshot's, or nobody. */
type MembershipHistory = MembershipRecord[];

export class ConfigurationSafety implements Property {
  readonly name = "configuration safety";
  readonly source = "Raft thesis §4.1, §4.3 and its erratum (raft-dev t4xj6dJTP6E); etcd#7625; openraft PR#2051, #920";
  readonly #group: ObservedGroup;
  readonly #histories = new Map<ObservedMember, MembershipHistory>();
  /** Where a leader's newest change is, if its entry was not written yet. */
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

  /** A leader's membership changes only by its own doing. */
  stepped(member: ObservedMember): void {
    const { before, now } = member;
    if (!member.staysLeader || now.membership === before.membership) return;
    const previous = this.#unwrittenChanges.get(member) ?? this.#histories.get(member)?.at(-1)?.index ?? 0;
    let index = now.lastIndex;
    while (index > before.lastIndex && member.engine.entryAt(index)?.kind !== EntryKind.membership) index--;
    this.#unwrittenChanges.set(member, index);
    const change = `changes the membership at ${index}`;
    if (previous > now.commit) {
      violated(this, member, `${change} before its change at ${previous} is committed`, { index, previous });
    }
    const committedEpoch = this.#group.committed.epochAt(now.commit);
    if (committedEpoch !== now.epoch) {
      violated(this, member, `${change} before it has committed an entry of its epoch ${now.epoch}`, {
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
      const kept = member.written.epochAt(snapshot.index) === snapshot.epoch;
      const retained = kept ? history.filter(({ index }) => index > snapshot.index) : [];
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
        violated(this, member, `goes at ${index} from ${from} to ${to}: their quorums do not intersect`, {
          index,
        });
      }
      history.push({ index, membership });
    }
    this.#unwrittenChanges.delete(member);
    const { membership: active } = member.now;
    // Only such writes can take from the log what the member goes by.
    if (
      (truncateFrom === null && snapshot === null) ||
      history.some((record) => sameMembership(record.membership, active))
    )
      return;
    violated(this, member, `uses ${describeMembership(active)}, which is not in its log any more`, {
      membership: active,
    });
  }
}

/**
 * Whether every quorum of one membership shares a member with every quorum of the other. A quorum of a joint membership
 * has a majority of each of its two sets, so it is enough that one set of each side has meeting majorities. Nobody
 * (before the founding) meets all.
 */
export function quorumsIntersect(a: Membership, b: Membership): boolean {
  if (a.voters.length === 0) return true;
  const sets = (m: Membership): (readonly MemberId[])[] => [m.voters, m.outgoing].filter(({ length }) => length > 0);
  return sets(a).some((one) => sets(b).some((other) => majoritiesIntersect(one, other)));
}

/** Majorities of two sets can miss each other exactly if both can be had without using a common member twice. */
function majoritiesIntersect(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  const common = a.filter((id) => b.includes(id)).length;
  const commonNeeded = (size: number): number => Math.max(0, majority(size) - (size - common));
  return commonNeeded(a.length) + commonNeeded(b.length) > common;
}
