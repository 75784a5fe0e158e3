/** The invariants that Zab adds to those of ../common/invariants.ts. */

import type { MemberId } from "../../../environment.ts";
import { BasePreviousState, checkCommon, checkCommonChange, must } from "../common/invariants.ts";
import type { ZabState } from "./state.ts";

export class PreviousState extends BasePreviousState {
  acceptedFrom: MemberId = 0n;
  currentEpoch = 0;

  override capture(s: ZabState): void {
    super.capture(s);
    this.acceptedFrom = s.acceptedFrom;
    this.currentEpoch = s.currentEpoch;
  }
}

export function checkBasic(s: ZabState): void {
  const { log, lead } = s;
  const leads = s.role === "leader";
  must(s.currentEpoch <= s.epoch, "the current epoch is above the accepted one", s);
  must((leads || s.role === "candidate") === (lead !== null), "the role and the leadership state disagree", s);
  checkCommon(s);
  must(s.leader === 0n || leads || s.leader === s.joinedLeader, "follows a leader that it has not joined", s);
  must(s.leader === 0n || s.role === "follower" || leads, "is looking although it has a leader", s);
  if (lead === null) return;
  must(s.acceptedFrom === s.id, "prepares or leads an epoch that it accepted from another", s);
  must(!s.untrusted, "prepares or leads an epoch while untrusted", s);
  must(leads === (lead.phase === "broadcast"), "broadcasts without leading, or the reverse", s);
  must((lead.phase === "discovery") === s.currentEpoch < s.epoch, "adopted its epoch at the wrong time", s);
  must(lead.phase !== "synchronisation" || log.lastIndex === lead.historyIndex, "the history changed", s);
  if (leads) {
    must(s.commit >= lead.historyIndex, "leads with a history that is not committed", s);
    must(log.lastIndex > lead.historyIndex, "the leader's first entry is missing", s);
    must(log.lastEpoch === s.epoch, "the leader's last entry is not of its epoch", s);
  }
}

export function checkChange(before: PreviousState, s: ZabState): void {
  checkCommonChange(before, s);
  must(s.currentEpoch >= before.currentEpoch, "the current epoch went back", s);
  if (s.epoch !== before.epoch) return;
  must(s.acceptedFrom === before.acceptedFrom, "accepted the same epoch from two members", s);
}
