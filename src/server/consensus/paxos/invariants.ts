/**
 * The invariants that Paxos adds to those of ../common/invariants.ts.
 * Invariant I1 (monotonic-epochs.ts) is not checked here: the log asserts on every append that epochs never decrease.
 */

import type { MemberId } from "../../../environment.ts";
import { assertInvariant, BasePreviousState, checkCommon, checkCommonChange } from "../common/invariants.ts";
import { lastContiguousSlot } from "./acceptor.ts";
import type { PaxosState } from "./state.ts";

/** The values from before a step that `checkChange` compares with the current state. */
export class PreviousState extends BasePreviousState {
  proposer: MemberId = 0n;

  override capture(s: PaxosState): void {
    super.capture(s);
    this.proposer = s.proposer;
  }
}

/** Checks the invariants of a single state. */
export function checkBasic(s: PaxosState): void {
  const { log, leadership, ballots } = s;
  const isLeader = s.role === "leader";
  assertInvariant(ballots.lastRound <= s.round, "accepted in a round above the promised one", s);
  assertInvariant(isLeader === (leadership !== null), "the leader role and the leadership state disagree", s);
  checkCommon(s);
  assertInvariant(
    (s.role === "candidate") === (s.candidacy !== null),
    "the candidate role and the candidacy state disagree",
    s,
  );
  if (isLeader || s.role === "candidate") {
    assertInvariant(s.proposer === s.id, "proposing in a round promised to another member", s);
    assertInvariant(!s.untrusted, "proposing while untrusted", s);
  }
  if (leadership === null) return;
  assertInvariant(
    leadership.noopIndex <= log.lastIndex + leadership.queued.length,
    "the leader's initial no-op is missing",
    s,
  );
  assertInvariant(
    lastContiguousSlot(s, s.round) === log.lastIndex,
    "a leader has undecided slots that it did not propose",
    s,
  );
  assertInvariant(
    leadership.queued.length === 0 || s.memberships.activeIndex === log.lastIndex,
    "values are queued without a pending membership change",
    s,
  );
  assertInvariant(
    s.memberships.activeIndex <= s.decided || s.memberships.activeIndex === log.lastIndex,
    "proposed a value after an undecided membership change",
    s,
  );
}

/** Checks the invariants that relate the states before and after a step. */
export function checkChange(before: PreviousState, s: PaxosState): void {
  checkCommonChange(before, s);
  if (s.round !== before.epoch) return;
  assertInvariant(before.proposer === 0n || s.proposer === before.proposer, "promised one round to two proposers", s);
}
