/**
 * Follow-up work after every step: starts discovery after a won election, reacts to a new commit index, continues a
 * leadership transfer and ends an exhausted epoch.
 */

import { leaveJointMembership } from "../common/joint-consensus.ts";
import { releaseParkedReads } from "../common/reads.ts";
import { continueTransfer } from "../common/transfer.ts";
import { isJoint, isVoter } from "../membership.ts";
import { startDiscovery } from "./discovery.ts";
import { epochToPrepare } from "./election.ts";
import { describeHistory } from "./history.ts";
import { addPeer } from "./leadership.ts";
import type { Leadership, ZabState } from "./state.ts";
import { stepDownWithTransfer } from "./transfer.ts";

/** @param commitBefore the commit index before the step. */
export function afterStep(s: ZabState, commitBefore: number): void {
  const epoch = epochToPrepare(s);
  if (epoch !== null) startDiscovery(s, epoch, false, `elected in round ${s.round} with ${describeHistory(s.history)}`);
  if (s.activeLeadership !== null && s.commit > commitBefore) afterCommit(s, s.activeLeadership, commitBefore);
  if (s.activeLeadership !== null) continueTransfer(s, s.activeLeadership);
  if (s.activeLeadership !== null && s.log.lastIndex - s.activeLeadership.historyIndex >= s.limits.entriesPerEpoch)
    endEpoch(s);
}

function afterCommit(s: ZabState, leadership: Leadership, commitBefore: number): void {
  if (!s.committedInEpoch) return;
  if (commitBefore <= leadership.historyIndex) {
    s.notice("info", `committed the first entry of epoch ${s.epoch}`, { index: leadership.historyIndex + 1 });
    releaseParkedReads(s, leadership);
  }
  if (s.memberships.activeIndex > s.commit) return;
  if (isJoint(s.memberships.active)) leaveJointMembership(s, leadership, addPeer);
  else if (!isVoter(s.memberships.active, s.id)) stepDownWithTransfer(s, leadership, "it is no longer a voter");
}

/**
 * Prepares the next epoch when the zxid counter is exhausted (ZOOKEEPER-1277). The leader's own followers may accept
 * the new epoch immediately. The leader's last proposals in the old epoch are part of its history, and are committed
 * with that history.
 */
function endEpoch(s: ZabState): void {
  startDiscovery(s, s.epoch + 1, false, `epoch ${s.epoch} reached its limit of ${s.limits.entriesPerEpoch} entries`);
}
