/**
 * The invariants that Paxos adds to those of ../common/invariants.ts.
 * The log itself asserts I1, that epochs never decrease along a leader's values.
 */

import type { MemberId } from "../../../environment.ts";
import { BasePreviousState, checkCommon, checkCommonChange, must } from "../common/invariants.ts";
import { lastHeldSlot } from "./acceptor.ts";
import type { PaxosState } from "./state.ts";

export class PreviousState extends BasePreviousState {
  proposer: MemberId = 0n;

  override capture(s: PaxosState): void {
    super.capture(s);
    this.proposer = s.proposer;
  }
}

export function checkBasic(s: PaxosState): void {
  const { log, lead, ballots } = s;
  const leads = s.role === "leader";
  must(ballots.lastRound <= s.round, "accepted in a round above the promised one", s);
  must(leads === (lead !== null), "leading without a leadership, or the reverse", s);
  checkCommon(s);
  must((s.role === "candidate") === (s.candidacy !== null), "preparing without a candidacy, or the reverse", s);
  if (leads || s.role === "candidate") {
    must(s.proposer === s.id, "proposes in a round promised to another", s);
    must(!s.untrusted, "proposes without being able to prove what it accepted", s);
  }
  if (lead === null) return;
  must(lead.noopIndex <= log.lastIndex + lead.waiting.length, "the leader's first own value is missing", s);
  must(lastHeldSlot(s, s.round) === log.lastIndex, "a leader has open slots that it did not propose", s);
  must(lead.waiting.length === 0 || s.memberships.activeIndex === log.lastIndex, "values wait for no change", s);
  must(
    s.memberships.activeIndex <= s.decided || s.memberships.activeIndex === log.lastIndex,
    "proposed behind an undecided change",
    s,
  );
}

export function checkChange(before: PreviousState, s: PaxosState): void {
  checkCommonChange(before, s);
  if (s.round !== before.epoch) return;
  must(before.proposer === 0n || s.proposer === before.proposer, "one round promised to two", s);
}
