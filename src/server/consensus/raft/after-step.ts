/**
 * Runs the leader's follow-up work after every step: reacts to a new commit index and continues a leadership transfer.
 */

import { leaveJointMembership } from "../common/joint-consensus.ts";
import { releaseParkedReads } from "../common/reads.ts";
import { continueTransfer } from "../common/transfer.ts";
import { isJoint, isVoter } from "../membership.ts";
import { addPeer } from "./leadership.ts";
import type { Leadership, RaftState } from "./state.ts";
import { stepDownWithTransfer } from "./transfer.ts";

/** @param commitBefore the commit index before the step. */
export function afterStep(s: RaftState, commitBefore: number): void {
  if (s.leadership !== null && s.commit > commitBefore) afterCommit(s, s.leadership, commitBefore);
  if (s.leadership !== null) continueTransfer(s, s.leadership);
}

function afterCommit(s: RaftState, leadership: Leadership, commitBefore: number): void {
  if (commitBefore < leadership.noopIndex && s.commit >= leadership.noopIndex) {
    s.notice("info", `committed the first entry of epoch ${s.epoch}`, { index: leadership.noopIndex });
    releaseParkedReads(s, leadership);
  }
  if (s.memberships.activeIndex > s.commit) return;
  if (isJoint(s.memberships.active)) leaveJointMembership(s, leadership, addPeer);
  else if (!isVoter(s.memberships.active, s.id)) stepDownWithTransfer(s, leadership, "it is no longer a voter");
}
