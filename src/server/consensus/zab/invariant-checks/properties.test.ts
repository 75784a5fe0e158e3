import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../../../environment.ts";
import type { Effects, EngineStart, Entry, Status } from "../../engine.ts";
import { EntryKind } from "../../engine.ts";
import { CommittedLog } from "../../invariant-checks/committed-log.ts";
import { ObservedMember } from "../../invariant-checks/observed-member.ts";
import type { Property } from "../../invariant-checks/property.ts";
import { createMembership } from "../../membership.ts";
import { defaultEngine } from "../../testing/cluster.ts";
import { assertViolation, FakeEngine } from "../../testing/fake-engines.ts";
import { genesis } from "../genesis.ts";
import { emptyHardState, encodeHardState } from "../hard-state.ts";
import { zabInspector } from "../inspect.ts";
import { command } from "../testing/harness.ts";
import { specifiedProperties } from "./properties.ts";

const genesisEntry = genesis(createMembership([1n, 2n, 3n]), new Uint8Array(0)).entries[0] as Entry;
const noEffects: Effects = new FakeEngine(1n, 1, {
  state: null,
  snapshot: null,
  entries: [],
  untrusted: false,
}).effects();

/** A group of fake engines controlled by the test. Only the Zab specification's properties are checked. */
class FakeGroup {
  readonly properties: readonly Property[];
  readonly #members = new Map<MemberId, ObservedMember>();
  readonly #engines = new Map<MemberId, FakeEngine>();
  #writes = 0;

  /**
   * @param propertyName the name of the property to check, or null for all. The first property always runs, because it
   * records the proposals.
   */
  constructor(propertyName: string | null = null) {
    const group = { members: this.#members, committed: new CommittedLog(), latestLeaderEpoch: 0 };
    this.properties = specifiedProperties(group).filter(
      ({ name }, i) => propertyName === null || i === 0 || name === propertyName,
    );
    for (const id of [1n, 2n, 3n]) this.start(id, { entries: [genesisEntry] });
  }

  start(id: MemberId, overrides: Partial<EngineStart>): void {
    const start = { state: null, snapshot: null, entries: [], untrusted: false, ...overrides };
    const member = this.#members.get(id) ?? new ObservedMember(id, zabInspector);
    this.#members.set(id, member);
    const engine = new FakeEngine(id, member.incarnation + 1, start);
    this.#engines.set(id, engine);
    member.start(member.incarnation + 1, start, engine, { ...defaultEngine, id, seed: 1 });
    for (const property of this.properties) property.started?.(member, start);
  }

  #lookup(id: MemberId): { member: ObservedMember; engine: FakeEngine } {
    return { member: this.#members.get(id) as ObservedMember, engine: this.#engines.get(id) as FakeEngine };
  }

  step(id: MemberId, status: Partial<Status>): void {
    const { member, engine } = this.#lookup(id);
    engine.status = { ...engine.status, ...status };
    const input = { type: "tick" } as const;
    member.step(input, 0);
    const { before, status: current } = member;
    if (current.commit > before.commit) {
      const advance = { from: before.commit + 1, to: current.commit, firstNewIndex: before.commit + 1 };
      for (const property of this.properties) property.advanced?.(member, advance);
    }
    for (const property of this.properties) property.stepped?.(member, input);
  }

  append(id: MemberId, entries: readonly Entry[], status: Partial<Status> = {}): void {
    const { engine } = this.#lookup(id);
    engine.log.push(...entries);
    this.step(id, { lastIndex: engine.baseIndex + engine.log.length, ...status });
  }

  /**
   * Makes the member the leader of `epoch` and appends `entries`. `commit` defaults to the end of its log before the
   * append.
   */
  becomeLeader(id: MemberId, epoch: number, entries: readonly Entry[] = [], commit?: number): void {
    this.step(id, { role: "candidate", epoch, leader: 0n });
    this.persistEpoch(id, epoch);
    const commitIndex = commit ?? this.#lookup(id).engine.log.length;
    this.append(id, entries, { role: "leader", leader: id, commit: commitIndex });
  }

  /** Makes the member write `epoch` as its accepted and current epoch, as it does when it starts synchronisation. */
  persistEpoch(id: MemberId, epoch: number): void {
    const state = encodeHardState({ ...emptyHardState, acceptedEpoch: epoch, acceptedFrom: id, currentEpoch: epoch });
    const write = { number: ++this.#writes, snapshot: null, truncateFrom: null, entries: [], state };
    this.drain(id, { write });
  }

  deliver(id: MemberId, ...entries: readonly Entry[]): void {
    this.drain(id, { committed: entries });
  }

  drain(id: MemberId, effects: Partial<Effects>): void {
    const { member } = this.#lookup(id);
    const allEffects = { ...noEffects, ...effects };
    for (const property of this.properties) property.drained?.(member, allEffects);
    member.drain(allEffects);
  }

  send(id: MemberId, to: MemberId, type: string, epoch: number): void {
    const message = {
      type,
      epoch,
      vote: null,
      lastEntry: 0,
      durableIndex: 0,
      durableIndexEpoch: null,
      leaseDurationMs: 0,
    };
    for (const property of this.properties) property.messageSeen?.(this.#lookup(id).member, to, message);
  }
}

const noop = (epoch: number, index: number): Entry => ({ epoch, index, kind: EntryKind.noop, data: new Uint8Array(0) });

describe("the ten properties of Zab's specification", () => {
  it("all cite Zab.tla as their source, and all hold for a correct run", () => {
    const fakes = new FakeGroup();
    assert.equal(fakes.properties.length, 10);
    for (const { source } of fakes.properties) assert.match(source, /Zab\.tla/);
    for (const id of [1n, 2n, 3n]) fakes.deliver(id, genesisEntry);
    const proposed = [noop(2, 2), command(2, 3)];
    fakes.becomeLeader(1n, 2, proposed);
    fakes.send(1n, 2n, "propose", 2);
    fakes.send(2n, 1n, "ack", 2);
    fakes.append(2n, proposed);
    for (const id of [1n, 2n]) {
      fakes.step(id, { commit: 3 });
      fakes.deliver(id, ...proposed);
    }
    fakes.becomeLeader(2n, 3, [noop(3, 4)]);
    fakes.start(3n, { entries: [genesisEntry, ...proposed] });
    fakes.deliver(3n, genesisEntry, ...proposed);
    fakes.step(2n, { commit: 4 });
    fakes.deliver(2n, noop(3, 4));
  });

  it('the "should not be triggered" property reports a reused zxid, a gap in the log, and a message sent in the wrong role', () => {
    const reusedZxid = new FakeGroup();
    reusedZxid.becomeLeader(1n, 2, [command(2, 2, "a")]);
    assertViolation("should not be triggered", /reuses a zxid/, () =>
      reusedZxid.append(2n, [command(2, 2, "b")], { role: "leader", epoch: 2, leader: 2n }),
    );
    const logGap = new FakeGroup();
    logGap.becomeLeader(1n, 2, [command(2, 2)]);
    logGap.append(2n, [command(1, 2), command(1, 3), command(1, 4)]);
    assertViolation("should not be triggered", /leaves a gap/, () =>
      logGap.append(2n, [command(2, 5)], { role: "leader", epoch: 2, leader: 2n }),
    );
    const wrongRole = new FakeGroup();
    wrongRole.send(1n, 2n, "propose", 2);
    assertViolation("should not be triggered", /sends propose to member 3 in epoch 2, whose leader is member 1/, () =>
      wrongRole.send(2n, 3n, "propose", 2),
    );
    assertViolation("should not be triggered", /sends ack to member 2 in epoch 2/, () =>
      wrongRole.send(1n, 2n, "ack", 2),
    );
  });

  it("leadership 1: reports two simultaneous leaders of an epoch", () => {
    const fakes = new FakeGroup();
    fakes.step(1n, { role: "leader", epoch: 2, leader: 1n });
    assertViolation("leadership 1", /becomes leader of epoch 2 while member 1 is also its leader/, () =>
      fakes.step(2n, { role: "leader", epoch: 2, leader: 2n }),
    );
  });

  it("leadership 2: reports two members that start synchronisation in the same epoch at different times", () => {
    const fakes = new FakeGroup();
    fakes.step(1n, { role: "candidate", epoch: 2 });
    fakes.persistEpoch(1n, 2);
    fakes.step(1n, { role: "follower" });
    fakes.step(2n, { role: "candidate", epoch: 2 });
    assertViolation("leadership 2", /of epoch 2, but member 1 already did so/, () => fakes.persistEpoch(2n, 2));
  });

  it("prefix consistency: reports different entries committed at the same index", () => {
    const fakes = new FakeGroup();
    fakes.append(1n, [command(2, 2, "a")], { commit: 2 });
    fakes.append(2n, [command(2, 2, "b")]);
    assertViolation("prefix consistency", /entry at index 2 .* differs from/, () => fakes.step(2n, { commit: 2 }));
  });

  it("integrity: reports a delivered entry that no leader proposed", () => {
    assertViolation("integrity", /no leader proposed/, () => new FakeGroup().deliver(1n, command(2, 2)));
    const altered = new FakeGroup();
    altered.becomeLeader(1n, 2, [command(2, 2, "a")]);
    assertViolation("integrity", /no leader proposed/, () => altered.deliver(1n, command(2, 2, "b")));
  });

  it("agreement: reports two members that deliver different entries at the same index", () => {
    const fakes = new FakeGroup("agreement");
    fakes.becomeLeader(1n, 2, [command(2, 2)]);
    fakes.becomeLeader(2n, 3, [command(3, 2)]);
    fakes.deliver(1n, genesisEntry, command(2, 2));
    assertViolation("agreement", /another member delivered an entry of epoch 2 at that index/, () =>
      fakes.deliver(2n, genesisEntry, command(3, 2)),
    );
  });

  it("total order: reports an entry that two members deliver after different predecessors", () => {
    const fakes = new FakeGroup();
    fakes.becomeLeader(1n, 2, [command(2, 2), command(2, 3)]);
    fakes.deliver(1n, genesisEntry, command(2, 2), command(2, 3));
    assertViolation("total order", /delivers 2\/3 after 1\/1, but another member delivered it after 2\/2/, () =>
      fakes.deliver(2n, genesisEntry, command(2, 3)),
    );
  });

  it("local primary order: reports a skipped proposal", () => {
    const fakes = new FakeGroup();
    fakes.becomeLeader(1n, 2, [command(2, 2), command(2, 3)]);
    assertViolation("local primary order", /delivers proposal 1 of epoch 2, but the next expected proposal is 0/, () =>
      fakes.deliver(2n, genesisEntry, command(2, 3)),
    );
  });

  it("global primary order: reports an entry delivered after one of a later epoch", () => {
    const fakes = new FakeGroup();
    fakes.becomeLeader(1n, 2, [command(2, 3)]);
    fakes.becomeLeader(2n, 3, [command(3, 2)]);
    assertViolation("global primary order", /delivers 2\/3 after 3\/2/, () =>
      fakes.deliver(1n, genesisEntry, command(3, 2), command(2, 3)),
    );
  });

  it("primary integrity: reports a leader that lacks an earlier epoch's entry, delivered before or after its election", () => {
    const deliveredFirst = new FakeGroup();
    deliveredFirst.becomeLeader(1n, 2, [command(2, 2)]);
    deliveredFirst.deliver(1n, genesisEntry, command(2, 2));
    assertViolation(
      "primary integrity",
      /entry 2 of epoch 2 was delivered, but the leader of epoch 3 started proposing at commit index 1/,
      () => deliveredFirst.becomeLeader(2n, 3, [command(3, 2)], 1),
    );
    const electedFirst = new FakeGroup();
    electedFirst.becomeLeader(1n, 2, [command(2, 2)]);
    electedFirst.becomeLeader(2n, 3, [command(3, 2)], 1);
    assertViolation("primary integrity", /entry 2 of epoch 2 was delivered/, () =>
      electedFirst.deliver(1n, genesisEntry, command(2, 2)),
    );
  });
});
