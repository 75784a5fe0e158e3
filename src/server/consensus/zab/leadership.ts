/** Creates a leadership and its list of peers. */

import type { MemberId } from "../../../environment.ts";
import { LeaderReads } from "../common/leader-reads.ts";
import { Progress } from "./progress.ts";
import { sendLeaderInfo } from "./sending.ts";
import type { Leadership, ZabState } from "./state.ts";

/** A peer of which nothing is known. */
export function newProgress(s: ZabState, lead: Leadership, id: MemberId): Progress {
  return new Progress(id, {
    learner: s.memberships.active.learners.includes(id),
    now: s.now,
    newSession: () => ++lead.sessions,
    maxMessages: s.options.maxInflightMessages,
    maxBytes: s.options.maxInflightBytes,
  });
}

/** A leadership that begins with discovery. */
export function newLeadership(s: ZabState, transferred: boolean): Leadership {
  return {
    phase: "discovery",
    transferred,
    ownWrite: s.barrier,
    acceptances: new Map(),
    historyIndex: s.log.lastIndex,
    progress: new Map(),
    sessions: 0,
    uncommittedBytes: 0,
    heartbeatRound: 0,
    nextHeartbeat: s.now + s.options.heartbeatIntervalMs,
    commitAtHeartbeat: s.commit,
    transfer: null,
    leaseForfeited: false,
    reads: new LeaderReads(),
    noticeAt: null,
  };
}

/** Adds a new member, and asks it at once to acknowledge the epoch. */
export function addPeer(s: ZabState, lead: Leadership, id: MemberId): void {
  const p = newProgress(s, lead, id);
  lead.progress.set(id, p);
  sendLeaderInfo(s, lead, p);
}
