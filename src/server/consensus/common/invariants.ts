/**
 * Invariants of all protocols, checked after every step, in production too. A violation stops the member.
 *
 * `checkCommon` looks at one state, and `checkCommonChange` compares it with the previous one (after LogCabin's
 * RaftConsensusInvariants). Their cost does not depend on the length of the log.
 */

import type { MemberId } from "../../../environment.ts";
import { InvariantViolation } from "../../../errors.ts";
import type { Role } from "../engine.ts";
import { formatId } from "./format-id.ts";
import type { EngineState } from "./state.ts";

/** The state before a step. One instance is reused for all steps. */
export class BasePreviousState {
  epoch = 0;
  role: Role = "follower";
  leader: MemberId = 0n;
  commit = 0;
  applied = 0;
  emitted = 0;
  snapshotIndex = 0;
  /** The number of the latest durable write. Not a log index. */
  durableWrite = 0;
  lastIndex = 0;

  capture(s: EngineState): void {
    this.epoch = s.epoch;
    this.role = s.role;
    this.leader = s.leader;
    this.commit = s.commit;
    this.applied = s.applied;
    this.emitted = s.emitted;
    this.snapshotIndex = s.snapshotIndex;
    this.durableWrite = s.writes.durable;
    this.lastIndex = s.log.lastIndex;
  }
}

/** Asserts an invariant, and formats the state only on failure. */
export function assertInvariant(condition: boolean, description: string, s: EngineState): void {
  if (!condition) throw new InvariantViolation(`${description}: ${describeState(s)}`);
}

function describeState(s: EngineState): string {
  const { log, writes } = s;
  const peers = [...(s.leadership?.progress.values() ?? [])].map(
    (p) => `; ${formatId(p.id)} ${p.state} match ${p.match} next ${p.next}`,
  );
  return (
    `${s.role} ${formatId(s.id)} in epoch ${s.epoch}, leader ${formatId(s.leader)}, ${s.describe()}, ` +
    `log ${log.firstIndex} to ${log.lastIndex} (epoch ${log.lastEpoch}), durable index ${writes.durableIndex}, ` +
    `commit ${s.commit}, emitted ${s.emitted}, applied ${s.applied}, snapshot ${s.snapshotIndex}, ` +
    `membership of entry ${s.memberships.activeIndex}${peers.join("")}`
  );
}

export function checkCommon(s: EngineState): void {
  const { log, leadership } = s;
  const isLeader = s.role === "leader";
  assertInvariant(s.applied <= s.emitted, "the applied index exceeds the emitted index", s);
  assertInvariant(s.emitted <= s.commit, "the emitted index exceeds the commit index", s);
  assertInvariant(s.commit <= log.lastIndex, "commit is beyond the last entry", s);
  assertInvariant(log.base.index <= Math.max(s.snapshotIndex, s.applied), "unapplied entries were discarded", s);
  assertInvariant(s.snapshotIndex <= s.emitted, "the snapshot index exceeds the emitted index", s);
  assertInvariant(log.lastEpoch <= s.epoch, "the last entry is of a later epoch than the member", s);
  assertInvariant(s.writes.durableIndex <= log.lastIndex, "the durable index exceeds the last index", s);
  assertInvariant(s.memberships.activeIndex <= log.lastIndex, "the membership's entry is not in the log", s);
  assertInvariant(isLeader === (s.leader === s.id), "the role and the known leader disagree", s);
  assertInvariant(s.role !== "preCandidate" || s.leader === 0n, "a preCandidate still follows a leader", s);
  if (leadership === null) return;
  assertInvariant(leadership.uncommittedBytes >= 0, "the uncommitted size is negative", s);
  for (const p of leadership.progress.values()) {
    assertInvariant(p.match < p.next, "a peer's match index is not below its next index", s);
    assertInvariant(p.next <= log.lastIndex + 1, "a peer's next index is beyond the end of the log", s);
    assertInvariant(p.id !== s.id, "a leader tracks itself as a peer", s);
    assertInvariant(p.inflightMessages <= s.options.maxInflightMessages, "a peer has too many messages in flight", s);
  }
}

export function checkCommonChange(before: BasePreviousState, s: EngineState): void {
  assertInvariant(s.epoch >= before.epoch, "the epoch decreased", s);
  assertInvariant(s.commit >= before.commit, "the commit index decreased", s);
  assertInvariant(s.applied >= before.applied, "the applied index decreased", s);
  assertInvariant(s.emitted >= before.emitted, "the emitted index decreased", s);
  assertInvariant(s.snapshotIndex >= before.snapshotIndex, "the snapshot index decreased", s);
  assertInvariant(s.writes.durable >= before.durableWrite, "the durable write number decreased", s);
  if (s.epoch !== before.epoch) return;
  assertInvariant(before.leader === 0n || s.leader === 0n || s.leader === before.leader, "two leaders in one epoch", s);
  assertInvariant(before.role !== "leader" || s.log.lastIndex >= before.lastIndex, "a leader dropped entries", s);
}
