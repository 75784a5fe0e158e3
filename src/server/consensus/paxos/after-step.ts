/** Runs the leader's follow-up work after every step: reacts to new decisions, and continues a leadership transfer. */

import { releaseParkedReads } from "../common/reads.ts";
import { continueTransfer } from "../common/transfer.ts";
import { isVoter } from "../membership.ts";
import { hasPendingChange, proposeQueued } from "./leadership.ts";
import type { Leadership, PaxosState } from "./state.ts";
import { stepDownWithTransfer } from "./transfer.ts";

/** @param decidedBefore the decided index before the step. */
export function afterStep(s: PaxosState, decidedBefore: number): void {
  if (s.leadership !== null && s.decided > decidedBefore) afterDecision(s, s.leadership, decidedBefore);
  if (s.leadership !== null && !hasPendingChange(s)) continueTransfer(s, s.leadership);
}

function afterDecision(s: PaxosState, leadership: Leadership, decidedBefore: number): void {
  if (decidedBefore < leadership.noopIndex && s.decided >= leadership.noopIndex) {
    s.notice("info", `decided the first value of round ${s.round}`, { index: leadership.noopIndex });
    releaseParkedReads(s, leadership);
  }
  if (hasPendingChange(s)) return;
  if (leadership.queued.length > 0) proposeQueued(s, leadership);
  // A leader that was removed or demoted steps down only once a slot after that change is decided. A quorum of the
  // remaining voters has then persisted the change.
  if (!isVoter(s.membership, s.id) && s.decided > s.membershipSlot)
    stepDownWithTransfer(s, leadership, "it is no longer a voter");
}
