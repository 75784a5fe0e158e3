/**
 * Handles a leader's resignation, and the target's side of a leadership transfer. The leader's side of a transfer is in
 * ../common/transfer.ts.
 */

import type { MemberId } from "../../../environment.ts";
import { nominateSuccessor } from "../common/transfer.ts";
import { canCampaign, startElection } from "./election.ts";
import { becomeFollower } from "./role.ts";
import { sendHeartbeat } from "./sending.ts";
import type { Leadership, RaftState } from "./state.ts";

/**
 * Sends the commit index to all peers, asks the best successor (if any) to take over, and steps down. Unlike a
 * requested transfer, it does not wait for the successor to catch up.
 */
export function stepDownWithTransfer(s: RaftState, leadership: Leadership, reason: string): void {
  for (const p of leadership.progress.values()) sendHeartbeat(s, leadership, p, false);
  becomeFollower(s, s.epoch, 0n, nominateSuccessor(s, leadership, reason));
}

/** Starts an election immediately at the request of this epoch's leader. Returns false if the message is ignored. */
export function onTimeoutNow(s: RaftState, from: MemberId, epoch: number): boolean {
  if (epoch !== s.epoch || s.leadership !== null || s.role === "candidate" || !canCampaign(s)) return false;
  if (s.leader !== 0n && s.leader !== from) return false;
  startElection(s, true);
  return true;
}
