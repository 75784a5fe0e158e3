import { type Engine, EntryKind } from "../engine.ts";
import { decodeMembershipEntry, type Membership } from "../membership.ts";

/**
 * Returns a member's active membership and the uncommitted ones in its log. In a protocol where a change takes effect
 * on commit, completing a pending change needs quorums of both.
 */
export function knownMemberships(engine: Engine): Membership[] {
  const { membership, commit, lastIndex } = engine.status;
  const known = [membership];
  for (let index = commit + 1; index <= lastIndex; index++) {
    const entry = engine.entryAt(index);
    if (entry?.kind === EntryKind.membership) known.push(decodeMembershipEntry(entry.data).membership);
  }
  return known.filter(({ voters }) => voters.length > 0);
}
