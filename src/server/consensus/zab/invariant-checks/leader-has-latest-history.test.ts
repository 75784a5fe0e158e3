import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../../../environment.ts";
import type { Entry } from "../../engine.ts";
import { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { createMembership } from "../../membership.ts";
import { defaultEngine } from "../../testing/cluster.ts";
import { assertViolation, FakeEngine } from "../../testing/fake-engines.ts";
import { genesis } from "../genesis.ts";
import { emptyHardState, encodeHardState } from "../hard-state.ts";
import { zabInspector } from "../inspect.ts";
import { command } from "../testing/harness.ts";
import { LeaderHasLatestHistory } from "./leader-has-latest-history.ts";

const genesisEntry = genesis(createMembership([1n, 2n, 3n]), new Uint8Array(0)).entries[0] as Entry;
const message = {
  type: "ackEpoch",
  epoch: 3,
  lastEntry: 0,
  durableIndex: 0,
  durableIndexEpoch: null,
  leaseDurationMs: 0,
};

/** A group of three members in which member 1 prepares epoch 3. */
class Group {
  readonly property = new LeaderHasLatestHistory();
  readonly #members = new Map<MemberId, ObservedMember>();
  readonly #engines = new Map<MemberId, FakeEngine>();

  /** Starts a member with these entries on disk. `adopted` is true if it has adopted epoch 2. */
  start(id: MemberId, entries: readonly Entry[], adopted = true): this {
    const member = new ObservedMember(id, zabInspector);
    const state = encodeHardState({
      ...emptyHardState,
      acceptedEpoch: 2,
      acceptedFrom: 1n,
      currentEpoch: adopted ? 2 : 1,
    });
    const start = { state, snapshot: null, entries: [genesisEntry, ...entries], untrusted: false };
    const engine = new FakeEngine(id, 1, start);
    member.start(1, start, engine, { ...defaultEngine, id, seed: 1 });
    this.#members.set(id, member);
    this.#engines.set(id, engine);
    return this;
  }

  /** Makes member 1 the leader of epoch 3, after the given members have accepted that epoch from it. */
  becomeLeader(...acceptedBy: readonly MemberId[]): void {
    for (const id of acceptedBy) {
      const member = this.#members.get(id) as ObservedMember;
      this.property.messageSeen(member, 1n, { ...message, vote: id === 1n ? "sender" : "receiver" });
    }
    const member = this.#members.get(1n) as ObservedMember;
    const engine = this.#engines.get(1n) as FakeEngine;
    engine.status = { ...engine.status, role: "leader", epoch: 3 };
    member.step({ type: "tick" }, 0);
    this.property.stepped(member);
  }
}

describe("leader has latest history", () => {
  const entries = [command(2, 2), command(2, 3)];

  it("reports a leader whose quorum depends on a member with a longer log", () => {
    const group = new Group().start(1n, entries.slice(0, 1)).start(2n, entries);
    assertViolation("leader has latest history", /epoch 3 .* 2 had epoch 2, last entry 3 of epoch 2/, () =>
      group.becomeLeader(1n, 2n),
    );
  });

  it("reports a leader with a longer log if a member of its quorum has a later current epoch", () => {
    const group = new Group().start(1n, entries, false).start(2n, []);
    assertViolation("leader has latest history", /2 had epoch 2/, () => group.becomeLeader(1n, 2n));
  });

  it("accepts a leader that has a quorum without the member that is ahead", () => {
    const group = new Group().start(1n, []).start(2n, entries).start(3n, []);
    assert.doesNotThrow(() => group.becomeLeader(1n, 2n, 3n));
  });
});
