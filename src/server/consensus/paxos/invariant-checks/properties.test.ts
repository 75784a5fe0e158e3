/** Uses fake members to check that each property detects a violation. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Effects, type EngineStart, type Entry, EntryKind, type Write } from "../../engine.ts";
import { CommittedLog } from "../../invariant-checks/committed-log.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import type { ObservedGroup } from "../../invariant-checks/property.ts";
import { SafetyViolation } from "../../invariant-checks/violation.ts";
import { createMembership } from "../../membership.ts";
import { emptyHardState, encodeHardState, type HardState } from "../hard-state.ts";
import { change, command, noop } from "../testing/harness.ts";
import { ChosenInOneBallot } from "./chosen-in-one-ballot.ts";
import { DecidedValuesStable } from "./decided-values-stable.ts";
import { MonotonicBallots } from "./monotonic-ballots.ts";
import { Nontriviality } from "./nontriviality.ts";
import { OneChangeAtATime } from "./one-change-at-a-time.ts";
import { OneValuePerBallot } from "./one-value-per-ballot.ts";
import { SlotConsistency } from "./slot-consistency.ts";

/** A fake member whose log is set by the test. */
class FakeMember {
  readonly id: bigint;
  readonly incarnation = 1;
  readonly loss = "none";
  durableState: Uint8Array | null = null;
  leadershipEpoch = 0;
  entries: Entry[] = [];
  readonly status = { role: "follower", epoch: 1, commit: 0, firstIndex: 1, lastIndex: 0 };
  readonly engine = {
    entryAt: (index: number): Entry | null => this.entries[index - 1] ?? null,
    status: { untrusted: false },
  };

  constructor(id: bigint) {
    this.id = id;
  }

  /** Sets the log to `entries`, starting at slot 1 and decided up to `commit`. */
  withLog(entries: Entry[], commit = 0): ObservedMember {
    this.entries = entries;
    Object.assign(this.status, { lastIndex: entries.length, commit });
    return this.member;
  }

  get member(): ObservedMember {
    return this as unknown as ObservedMember;
  }
}

const state = (rest: Partial<HardState>): Uint8Array => encodeHardState({ ...emptyHardState, ...rest });
const start = (rest: Partial<EngineStart> = {}): EngineStart => {
  return { state: null, snapshot: null, entries: [], untrusted: false, ...rest };
};
/** Returns the durable state of an acceptor that accepted slots 2 to `lastSlot` in `round`. */
const durableAcceptances = (round: number, lastSlot: number): object => {
  return {
    durableState: state({ round, decided: 1, runs: [{ startSlot: 2, round }] }),
    durable: { lastIndex: lastSlot },
  };
};
const effectsWithWrite = (rest: Partial<Write>): Effects => {
  const write = { number: 1, snapshot: null, truncateFrom: null, entries: [], state: null, ...rest };
  return { write, accepted: [], refused: [] } as unknown as Effects;
};

function group(entries: readonly Entry[] = []): ObservedGroup {
  const committed = new CommittedLog();
  for (const entry of entries) committed.add(entry, entry.epoch);
  return { members: new Map(), committed, latestLeaderEpoch: 0 };
}

function assertViolation(property: { readonly name: string }, pattern: RegExp, act: () => void): void {
  assert.throws(act, (error: unknown) => {
    assert.ok(error instanceof SafetyViolation, String(error));
    assert.equal(error.property, property.name);
    assert.match(error.message, pattern);
    return true;
  });
}

describe("Paxos invariant checks", () => {
  it("SlotConsistency detects two different values decided in one slot", () => {
    const property = new SlotConsistency();
    const [one, other] = [new FakeMember(1n), new FakeMember(2n)];
    const entries = [command(1, 1), command(2, 2)];
    property.started(one.withLog(entries, 1), start());
    property.advanced(one.withLog(entries, 2), { from: 2, to: 2, firstNewIndex: 2 });
    property.advanced(other.withLog(entries, 2), { from: 1, to: 2, firstNewIndex: 3 });
    const wrong = other.withLog([command(1, 1), noop(2, 2)], 2);
    assertViolation(property, /decides a different value in slot 2 than member 1 did/, () =>
      property.advanced(wrong, { from: 2, to: 2, firstNewIndex: 3 }),
    );
  });

  it("Nontriviality detects a decided value that was never proposed, and a decided hole", () => {
    const property = new Nontriviality(group());
    const leader = new FakeMember(1n);
    const initial = command(1, 1);
    property.started(leader.withLog([initial], 1));
    const value = command(2, 2);
    property.stepped(leader.member, { type: "propose", id: 5, epoch: 2, data: value.data });
    const accepted = { accepted: [{ id: 5, epoch: 2, index: 2 }] };
    property.drained(leader.member, { ...effectsWithWrite({}), ...accepted });
    property.advanced(leader.withLog([initial, value], 2), { from: 1, to: 2, firstNewIndex: 1 });
    assertViolation(property, /decides a value of epoch 2 that was never proposed in slot 3/, () =>
      property.advanced(leader.withLog([initial, value, command(2, 3, "made up")], 3), {
        from: 3,
        to: 3,
        firstNewIndex: 3,
      }),
    );
    const hole = { epoch: 2, index: 3, kind: EntryKind.hole, data: new Uint8Array(0) };
    assertViolation(property, /decides a hole in slot 3/, () =>
      property.advanced(leader.withLog([initial, value, hole], 3), { from: 3, to: 3, firstNewIndex: 3 }),
    );
  });

  it("MonotonicBallots detects a decreasing promise, and an acceptance above the promised round", () => {
    const property = new MonotonicBallots();
    const member = new FakeMember(1n);
    property.started(member.member, start({ state: state({ round: 5 }) }));
    assertViolation(property, /lowers its persisted round from 5 to 4/, () =>
      property.drained(member.member, effectsWithWrite({ state: state({ round: 4 }) })),
    );
    member.durableState = state({ round: 5 });
    assertViolation(property, /restarts in round 3, but had durably promised round 5/, () =>
      property.starting(member.member, start({ state: state({ round: 3 }) })),
    );
    const above = encodeHardState({ ...emptyHardState, round: 6, runs: [{ startSlot: 2, round: 7 }] });
    assertViolation(property, /writes an invalid hard state: .* round 7, above the promised round 6/, () =>
      property.drained(member.member, effectsWithWrite({ state: above })),
    );
  });

  it("OneValuePerBallot detects two values for a slot in one round, and an accepted hole", () => {
    const property = new OneValuePerBallot();
    const [one, other] = [new FakeMember(1n), new FakeMember(2n)];
    const runs = [{ startSlot: 1, round: 5 }];
    for (const each of [one, other]) property.started(each.member, start({ state: state({ round: 5, runs }) }));
    const a = command(5, 1, "a");
    property.drained(one.withLog([a]), effectsWithWrite({ entries: [a] }));
    property.drained(other.withLog([a]), effectsWithWrite({ entries: [a] }));
    const b = command(5, 1, "b");
    assertViolation(property, /accepts a second value in slot 1 in round 5/, () =>
      property.drained(other.withLog([b]), effectsWithWrite({ entries: [b], state: state({ round: 6, runs }) })),
    );
    const hole = { epoch: 5, index: 1, kind: EntryKind.hole, data: new Uint8Array(0) };
    assertViolation(property, /has a hole in slot 1, accepted in round 5/, () =>
      property.drained(one.withLog([hole]), effectsWithWrite({ entries: [hole] })),
    );
  });

  it("ChosenInOneBallot detects a decision that counts acceptances from an older round", () => {
    const property = new ChosenInOneBallot(group([command(1, 1)]));
    const membership = createMembership([1n, 2n, 3n]);
    const [leader, peer, late] = [1n, 2n, 3n].map((id) =>
      Object.assign(new FakeMember(id), durableAcceptances(4, 3)),
    ) as [FakeMember, FakeMember, FakeMember];
    const leaderStatus = { role: "leader", epoch: 5, commit: 1, firstIndex: 1, lastIndex: 3, membership };
    Object.assign(leader, { before: leaderStatus, options: {}, status: leaderStatus });
    for (const each of [leader, peer, late]) property.started(each.member);
    // The leader and one peer form a quorum, regardless of the third member.
    for (const each of [leader, peer]) Object.assign(each, durableAcceptances(5, 2));
    for (const each of [leader, peer]) property.stepped(each.member, { type: "durable", write: 1 });
    property.advanced(leader.member, { from: 2, to: 2, firstNewIndex: 2 });
    Object.assign(leader, durableAcceptances(5, 3));
    assertViolation(property, /decides slot 3 in round 5, durably accepted by 1, which is not a quorum/, () =>
      property.advanced(leader.member, { from: 3, to: 3, firstNewIndex: 3 }),
    );
  });

  it("DecidedValuesStable detects a decided value that is replaced, or dropped by a snapshot that does not cover it", () => {
    const entries = [command(1, 1), command(2, 2), command(2, 3)];
    const property = new DecidedValuesStable(group(entries));
    const member = new FakeMember(1n);
    property.started(member.member, start({ entries }));
    // Rewriting the same values is allowed.
    property.drained(member.member, effectsWithWrite({ truncateFrom: 2, entries: entries.slice(1) }));
    assertViolation(property, /replaces the value of epoch 2 in slot 2, which is decided/, () =>
      property.drained(member.member, effectsWithWrite({ truncateFrom: 2, entries: [noop(2, 2), command(2, 3)] })),
    );
    property.started(member.member, start({ entries }));
    const snapshot = { index: 2, epoch: 2, membership: createMembership([1n]) };
    assertViolation(property, /in slot 3, which is decided/, () =>
      property.drained(member.member, effectsWithWrite({ snapshot })),
    );
  });

  it("OneChangeAtATime detects a proposal after an undecided change, and a change before the leader's round has a decided value", () => {
    const three = createMembership([1n, 2n, 3n]);
    const property = new OneChangeAtATime(group([command(1, 1)]));
    const leader = new FakeMember(1n);
    leader.status.role = "leader";
    leader.status.epoch = 2;
    const entries = [command(1, 1), change(2, 2, three), noop(2, 3)];
    assertViolation(property, /proposes slot 3 after the change in slot 2, which is not decided/, () =>
      property.drained(leader.withLog(entries, 1), effectsWithWrite({ entries: entries.slice(1) })),
    );
    leader.leadershipEpoch = 2;
    assertViolation(property, /changes the membership in slot 2 before a value of its round 2 is decided/, () =>
      property.drained(leader.withLog(entries.slice(0, 2), 1), effectsWithWrite({ entries: entries.slice(1, 2) })),
    );
  });
});
