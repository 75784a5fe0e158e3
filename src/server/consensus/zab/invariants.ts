/** The invariants that Zab adds to those of ../common/invariants.ts. */

import type { MemberId } from "../../../environment.ts";
import { assertInvariant, BasePreviousState, checkCommon, checkCommonChange } from "../common/invariants.ts";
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
  const isLeader = s.role === "leader";
  assertInvariant(s.currentEpoch <= s.epoch, "the current epoch is above the accepted one", s);
  assertInvariant(
    (isLeader || s.role === "candidate") === (lead !== null),
    "the role and the leadership state disagree",
    s,
  );
  checkCommon(s);
  assertInvariant(
    s.leader === 0n || isLeader || s.leader === s.joinedLeader,
    "follows a leader that it has not joined",
    s,
  );
  assertInvariant(s.leader === 0n || s.role === "follower" || isLeader, "is looking although it has a leader", s);
  if (lead === null) return;
  assertInvariant(s.acceptedFrom === s.id, "prepares or leads an epoch that it accepted from another", s);
  assertInvariant(!s.untrusted, "prepares or leads an epoch while untrusted", s);
  assertInvariant(isLeader === (lead.phase === "broadcast"), "broadcasts without leading, or the reverse", s);
  assertInvariant((lead.phase === "discovery") === s.currentEpoch < s.epoch, "adopted its epoch at the wrong time", s);
  assertInvariant(lead.phase !== "synchronisation" || log.lastIndex === lead.historyIndex, "the history changed", s);
  if (isLeader) {
    assertInvariant(s.commit >= lead.historyIndex, "leads with a history that is not committed", s);
    assertInvariant(log.lastIndex > lead.historyIndex, "the leader's first entry is missing", s);
    assertInvariant(log.lastEpoch === s.epoch, "the leader's last entry is not of its epoch", s);
  }
}

export function checkChange(before: PreviousState, s: ZabState): void {
  checkCommonChange(before, s);
  assertInvariant(s.currentEpoch >= before.currentEpoch, "the current epoch went back", s);
  if (s.epoch !== before.epoch) return;
  assertInvariant(s.acceptedFrom === before.acceptedFrom, "accepted the same epoch from two members", s);
}
