/** Runs the leader's follow-up work after every step: reacts to new decisions, and continues a leadership transfer. */

import { releaseParkedReads } from "../common/reads.ts";
import { continueTransfer } from "../common/transfer.ts";
import { isVoter } from "../membership.ts";
import { hasPendingChange, proposeQueued } from "./leadership.ts";
import type { Leadership, PaxosState } from "./state.ts";
import { stepDownWithTransfer } from "./transfer.ts";

/** @param decidedBefore the decided index before the step. */
export function afterStep(s: PaxosState, decidedBefore: number): void {
  if (s.lead !== null && s.decided > decidedBefore) afterDecision(s, s.lead, decidedBefore);
  if (s.lead !== null && !hasPendingChange(s)) continueTransfer(s, s.lead);
}

function afterDecision(s: PaxosState, lead: Leadership, decidedBefore: number): void {
  if (decidedBefore < lead.noopIndex && s.decided >= lead.noopIndex) {
    s.notice("info", `decided the first value of round ${s.round}`, { index: lead.noopIndex });
    releaseParkedReads(s, lead);
  }
  if (hasPendingChange(s)) return;
  if (lead.queued.length > 0) proposeQueued(s, lead);
  // Step down only once a slot after the removal is decided. A quorum of the remaining voters has then persisted the
  // removal.
  if (!isVoter(s.membership, s.id) && s.decided > s.membershipSlot)
    stepDownWithTransfer(s, lead, "it is no longer a voter");
}
