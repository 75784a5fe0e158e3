/** The leader's commit rule. */

import { advanceCommit } from "../common/log-updates.ts";
import { quorumReached } from "../membership.ts";
import type { Leadership, ZabState } from "./state.ts";

/**
 * Commits, in order, what a quorum holds durably. Only those count that have adopted the epoch, so that an entry of
 * an earlier epoch needs no proposal of this one above it: the electing order puts the current epoch before the log.
 */
export function maybeCommit(s: ZabState, lead: Leadership): void {
  const index = quorumReached(s.memberships.active, (id) => {
    if (id === s.id) return s.writes.durable >= lead.ownWrite ? s.writes.durableIndex : 0;
    const p = lead.progress.get(id);
    return p === undefined || p.untrusted || !p.synced ? 0 : p.match;
  });
  if (index > s.commit) advanceCommit(s, index);
}
