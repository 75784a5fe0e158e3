/** The invariants that Raft adds to those of ../common/invariants.ts. */

import type { MemberId } from "../../../environment.ts";
import { assertInvariant, BasePreviousState, checkCommon, checkCommonChange } from "../common/invariants.ts";
import type { RaftState } from "./state.ts";

export class PreviousState extends BasePreviousState {
  vote: MemberId = 0n;

  override capture(s: RaftState): void {
    super.capture(s);
    this.vote = s.vote;
  }
}

export function checkBasic(s: RaftState): void {
  const { log, leadership } = s;
  const isLeader = s.role === "leader";
  assertInvariant(isLeader === (leadership !== null), "the leader role and the leadership state disagree", s);
  checkCommon(s);
  if (isLeader || s.role === "candidate") {
    assertInvariant(s.vote === s.id, "candidate or leader did not vote for itself", s);
    assertInvariant(!s.untrusted, "candidate or leader is untrusted", s);
  }
  if (leadership === null) return;
  assertInvariant(leadership.noopIndex <= log.lastIndex, "the leader's first entry is missing", s);
  assertInvariant(log.lastEpoch === s.epoch, "the leader's last entry is not from its epoch", s);
}

export function checkChange(before: PreviousState, s: RaftState): void {
  checkCommonChange(before, s);
  if (s.epoch !== before.epoch) return;
  assertInvariant(before.vote === 0n || s.vote === before.vote, "two votes in one epoch", s);
}
