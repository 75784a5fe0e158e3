/**
 * Handles a leader's resignation, and the target's side of a leadership transfer. The leader's side of a transfer is in
 * ../common/transfer.ts.
 */

import type { MemberId } from "../../../environment.ts";
import { nominateSuccessor } from "../common/transfer.ts";
import { canCampaign } from "./eligibility.ts";
import { startElection } from "./proposer.ts";
import { becomeFollower } from "./role.ts";
import { sendHeartbeat } from "./sending.ts";
import type { Leadership, PaxosState } from "./state.ts";

/**
 * Steps down and asks the best successor, if there is one, to take over. First sends the decided index to all peers.
 */
export function stepDownWithTransfer(s: PaxosState, leadership: Leadership, reason: string): void {
  for (const p of leadership.progress.values()) sendHeartbeat(s, leadership, p, false);
  becomeFollower(s, s.round, 0n, nominateSuccessor(s, leadership, reason));
}

/** Starts an election immediately at the request of this round's leader. Returns false if the message is ignored. */
export function onTimeoutNow(s: PaxosState, from: MemberId, round: number): boolean {
  if (round !== s.round || s.leadership !== null || s.role === "candidate" || !canCampaign(s)) return false;
  if (s.leader !== 0n && s.leader !== from) return false;
  startElection(s, true);
  return true;
}
