import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../../../environment.ts";
import type { Entry } from "../../engine.ts";
import { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { createMembership } from "../../membership.ts";
import { defaultEngine } from "../../testing/cluster.ts";
import { assertViolation, FakeEngine } from "../../testing/fake-engines.ts";
import { genesis } from "../genesis.ts";
import { encodeHardState, noHardState } from "../hard-state.ts";
import { zabInspector } from "../inspect.ts";
import { command } from "../testing/harness.ts";
import { LeaderHasLatestHistory } from "./leader-has-latest-history.ts";

const genesisEntry = genesis(createMembership([1n, 2n, 3n]), new Uint8Array(0)).entries[0] as Entry;
const message = { type: "ackEpoch", epoch: 3, lastEntry: 0, holds: 0, holdsEpoch: null, promiseMs: 0 };

/** Three members, of which 1 prepares epoch 3. */
class Group {
  readonly property = new LeaderHasLatestHistory();
  readonly #members = new Map<MemberId, ObservedMember>();
  readonly #engines = new Map<MemberId, FakeEngine>();

  /** What a member has on disk, and whether it had adopted epoch 2. */
  start(id: MemberId, entries: readonly Entry[], adopted = true): this {
    const member = new ObservedMember(id, zabInspector);
    const state = encodeHardState({
      ...noHardState,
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

  /** Member 1 leads epoch 3, which these have accepted from it. */
  lead(...acceptedBy: readonly MemberId[]): void {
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

describe("a leader knows most", () => {
  const entries = [command(2, 2), command(2, 3)];

  it("one of a bare quorum had an entry more", () => {
    const group = new Group().start(1n, entries.slice(0, 1)).start(2n, entries);
    assertViolation("leader has latest history", /epoch 3 .* 2 had epoch 2, last entry 3 of epoch 2/, () =>
      group.lead(1n, 2n),
    );
  });

  it("who adopted the last leader's history knows more than who only has the longer one", () => {
    const group = new Group().start(1n, entries, false).start(2n, []);
    assertViolation("leader has latest history", /2 had epoch 2/, () => group.lead(1n, 2n));
  });

  it("a quorum without that one is enough", () => {
    const group = new Group().start(1n, []).start(2n, entries).start(3n, []);
    assert.doesNotThrow(() => group.lead(1n, 2n, 3n));
  });
});
