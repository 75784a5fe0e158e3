/** Adds peers to the leader's progress map. */

import type { MemberId } from "../../../environment.ts";
import { Progress } from "./progress.ts";
import type { Leadership, RaftState } from "./state.ts";

/** Starts replication to a peer, probing its log from `next`. */
export function addPeer(s: RaftState, leadership: Leadership, id: MemberId, next: number): void {
  const p = new Progress(id, {
    learner: s.memberships.active.learners.includes(id),
    next,
    now: s.now,
    maxMessages: s.options.maxInflightMessages,
    maxBytes: s.options.maxInflightBytes,
  });
  leadership.progress.set(id, p);
}
