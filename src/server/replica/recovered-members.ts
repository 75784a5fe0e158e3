/** The member list recovered from a member's disk, used before its engine and state machine have started. */
import { type Entry, EntryKind } from "../consensus/engine.ts";
import { decodeMembershipEntry } from "../consensus/membership.ts";
import { decodeMemberContext, type Member, type MemberRegistry, Members } from "../state-machine/members.ts";

/**
 * Returns the members from the snapshot and from the log entries after it, whether or not those are known to be
 * committed. After all members crash, none may know the commit index, and they must connect to each other to establish
 * it. Removals in those entries are ignored.
 */
export function recoveredMembers(snapshot: MemberRegistry, entries: readonly Entry[]): Member[] {
  const members = new Members();
  for (const member of snapshot.list()) members.restore(member);
  for (const { kind, data } of entries) {
    if (kind !== EntryKind.membership) continue;
    const { context } = decodeMembershipEntry(data);
    if (context.length === 0) continue;
    const change = decodeMemberContext(context);
    if (change.op !== "remove") members.apply(change);
  }
  return members.list();
}
