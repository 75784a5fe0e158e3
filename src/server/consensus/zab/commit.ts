/** The leader's commit rule. */

import { advanceCommit } from "../common/log-updates.ts";
import { quorumValue } from "../membership.ts";
import type { Leadership, ZabState } from "./state.ts";

/**
 * Advances the commit index to the highest index that is durable on a quorum. Only members that have adopted the epoch
 * count. Unlike in Raft, an entry of an earlier epoch can therefore commit without a later entry of this epoch, because
 * elections compare the current epoch before the log.
 */
export function maybeCommit(s: ZabState, leadership: Leadership): void {
  const index = quorumValue(s.memberships.active, (id) => {
    if (id === s.id) return s.writes.durable >= leadership.epochWriteNumber ? s.writes.durableIndex : 0;
    const p = leadership.progress.get(id);
    return p === undefined || p.untrusted || !p.synced ? 0 : p.match;
  });
  if (index > s.commit) advanceCommit(s, index);
}
