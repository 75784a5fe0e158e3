/** The invariants that Zab adds to those of ../common/invariants.ts. */

import type { MemberId } from "../../../environment.ts";
import { assertInvariant, BasePreviousState, checkCommon, checkCommonChange } from "../common/invariants.ts";
import type { ZabState } from "./state.ts";

/** The values from before a step, which `checkChange` compares with the new state. */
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
  const { log, leadership } = s;
  const isLeader = s.role === "leader";
  assertInvariant(s.currentEpoch <= s.epoch, "the current epoch is higher than the accepted epoch", s);
  assertInvariant(
    (isLeader || s.role === "candidate") === (leadership !== null),
    "the role and the leadership state disagree",
    s,
  );
  checkCommon(s);
  assertInvariant(
    s.leader === 0n || isLeader || s.leader === s.joinedLeader,
    "the member follows a leader that it has not joined",
    s,
  );
  assertInvariant(s.leader === 0n || s.role === "follower" || isLeader, "a pre-candidate or candidate has a leader", s);
  if (leadership === null) return;
  assertInvariant(s.acceptedFrom === s.id, "the epoch of a leader or candidate was accepted from another member", s);
  assertInvariant(!s.untrusted, "an untrusted member is a leader or candidate", s);
  assertInvariant(
    isLeader === (leadership.phase === "broadcast"),
    "the role must be leader if and only if the phase is broadcast",
    s,
  );
  assertInvariant(
    (leadership.phase === "discovery") === s.currentEpoch < s.epoch,
    "the current epoch must be below the accepted epoch if and only if the phase is discovery",
    s,
  );
  assertInvariant(
    leadership.phase !== "synchronisation" || log.lastIndex === leadership.historyIndex,
    "the last log index changed during synchronisation",
    s,
  );
  if (isLeader) {
    assertInvariant(s.commit >= leadership.historyIndex, "the leader's initial history is not committed", s);
    assertInvariant(log.lastIndex > leadership.historyIndex, "the leader has no entry after its initial history", s);
    assertInvariant(log.lastEpoch === s.epoch, "the leader's last entry is from another epoch", s);
  }
}

export function checkChange(previous: PreviousState, s: ZabState): void {
  checkCommonChange(previous, s);
  assertInvariant(s.currentEpoch >= previous.currentEpoch, "the current epoch decreased", s);
  if (s.epoch !== previous.epoch) return;
  assertInvariant(s.acceptedFrom === previous.acceptedFrom, "the same epoch was accepted from two members", s);
}
