/**
 * Implements resigning and the target's side of a leadership transfer. The leader's side is in ../common/transfer.ts.
 *
 * The Zab paper has no transfer. Here the target prepares the next epoch without an election and marks it as a
 * transfer, so that members accept it although they still have a leader.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "../common/format-id.ts";
import { nominateSuccessor } from "../common/transfer.ts";
import { startDiscovery } from "./discovery.ts";
import { canCampaign } from "./election.ts";
import { stepDown } from "./role.ts";
import { sendPing } from "./sending.ts";
import type { Leadership, ZabState } from "./state.ts";

/**
 * Sends the commit index to the followers and steps down, transferring leadership to the best successor if there is
 * one.
 */
export function stepDownWithTransfer(s: ZabState, leadership: Leadership, reason: string): void {
  for (const p of leadership.progress.values()) {
    if (p.incarnation !== 0) sendPing(s, leadership, p, { wantsResponse: false, expectedCount: 0 });
  }
  stepDown(s, nominateSuccessor(s, leadership, reason));
}

/**
 * Handles the leader's request to take over leadership: prepares the next epoch, marked as a transfer. Returns false if
 * the request is ignored.
 */
export function onTimeoutNow(s: ZabState, from: MemberId, epoch: number): boolean {
  if (epoch !== s.epoch || s.leadership !== null || s.joinedLeader !== from || !canCampaign(s)) return false;
  startDiscovery(s, s.epoch + 1, true, `requested by ${formatId(from)} (leadership transfer)`);
  return true;
}
