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
  if (s.lead !== null && s.commit > commitBefore) afterCommit(s, s.lead, commitBefore);
  if (s.lead !== null) continueTransfer(s, s.lead);
}

function afterCommit(s: RaftState, lead: Leadership, before: number): void {
  if (before < lead.noopIndex && s.commit >= lead.noopIndex) {
    s.notice("info", `committed the first entry of epoch ${s.epoch}`, { index: lead.noopIndex });
    releaseParkedReads(s, lead);
  }
  if (s.memberships.activeIndex > s.commit) return;
  if (isJoint(s.memberships.active)) leaveJointMembership(s, lead, addPeer);
  else if (!isVoter(s.memberships.active, s.id)) stepDownWithTransfer(s, lead, "it is no longer a voter");
}
