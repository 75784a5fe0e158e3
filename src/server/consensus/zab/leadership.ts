/** Creates the leadership state and the progress of each peer. */

import type { MemberId } from "../../../environment.ts";
import { LeaderReads } from "../common/leader-reads.ts";
import { Progress } from "./progress.ts";
import { sendLeaderInfo } from "./sending.ts";
import type { Leadership, ZabState } from "./state.ts";

/** Creates the initial progress for a peer. */
export function newProgress(s: ZabState, leadership: Leadership, id: MemberId): Progress {
  return new Progress(id, {
    learner: s.memberships.active.learners.includes(id),
    now: s.now,
    newSession: () => ++leadership.lastSession,
    maxMessages: s.options.maxInflightMessages,
    maxBytes: s.options.maxInflightBytes,
  });
}

/** Creates the leadership state, starting in the discovery phase. */
export function newLeadership(s: ZabState, isTransfer: boolean): Leadership {
  return {
    phase: "discovery",
    isTransfer,
    epochWriteNumber: s.barrier,
    acceptances: new Map(),
    historyIndex: s.log.lastIndex,
    progress: new Map(),
    lastSession: 0,
    uncommittedBytes: 0,
    heartbeatRound: 0,
    nextHeartbeatAt: s.now + s.options.heartbeatIntervalMs,
    recentHeartbeats: [],
    transfer: null,
    leaseForfeited: false,
    reads: new LeaderReads(),
    deferredSendAt: null,
  };
}

/** Starts tracking a new member and immediately sends it LEADERINFO. */
export function addPeer(s: ZabState, leadership: Leadership, id: MemberId): void {
  const p = newProgress(s, leadership, id);
  leadership.progress.set(id, p);
  sendLeaderInfo(s, leadership, p);
}
