import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../../../environment.ts";
import type { Entry } from "../../engine.ts";
import { CommittedLog } from "../../invariant-checks/committed-log.ts";
import { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { createMembership } from "../../membership.ts";
import { defaultEngine } from "../../testing/cluster.ts";
import { assertViolation, FakeEngine } from "../../testing/fake-engines.ts";
import { genesis } from "../genesis.ts";
import { emptyHardState, encodeHardState } from "../hard-state.ts";
import { zabInspector } from "../inspect.ts";
import { command } from "../testing/harness.ts";
import { CommittedByAdoption } from "./committed-by-adoption.ts";

const genesisEntry = genesis(createMembership([1n, 2n, 3n]), new Uint8Array(0)).entries[0] as Entry;
const entry = command(2, 2);

const options = (id: MemberId) => ({ ...defaultEngine, id, seed: 1 });

/**
 * Three members that all store the entry proposed by member 1, the leader of epoch 2. Only `adopters` have adopted that
 * epoch.
 */
class Group {
  readonly members: Map<MemberId, ObservedMember> = new Map();
  readonly property = new CommittedByAdoption({
    members: this.members,
    committed: new CommittedLog(),
    latestLeaderEpoch: 0,
  });

  constructor(...adopters: readonly MemberId[]) {
    for (const id of [1n, 2n, 3n]) {
      const member = new ObservedMember(id, zabInspector);
      this.members.set(id, member);
      const currentEpoch = adopters.includes(id) ? 2 : 1;
      const state = encodeHardState({ ...emptyHardState, acceptedEpoch: 2, acceptedFrom: 1n, currentEpoch });
      const start = { state, snapshot: null, entries: [genesisEntry, entry], untrusted: false };
      const engine = new FakeEngine(id, 1, start);
      engine.status = { ...engine.status, role: id === 1n ? "leader" : "follower" };
      member.start(1, start, engine, options(id));
    }
  }

  member(id: MemberId): ObservedMember {
    return this.members.get(id) as ObservedMember;
  }

  /** Restarts the member with an empty disk. */
  wipeDisk(id: MemberId): void {
    const start = { state: null, snapshot: null, entries: [], untrusted: true };
    this.member(id).loss = "detectable";
    this.property.starting(this.member(id), start);
    this.member(id).start(2, start, new FakeEngine(id, 2, start), options(id));
  }

  commit(): void {
    this.property.advanced(this.member(1n), { from: 2, to: 2, firstNewIndex: 2 });
  }
}

describe("committed by adoption", () => {
  it("reports a commit if a quorum has the entry but has not adopted its epoch", () => {
    assertViolation("committed by adoption", /entry 2 in epoch 2 without a quorum: .* adopted only by 1/, () =>
      new Group(1n).commit(),
    );
  });

  it("accepts a commit by a quorum that adopted the epoch, even if one of those members later loses its disk", () => {
    const group = new Group(1n, 2n);
    group.commit();
    group.wipeDisk(2n);
    assert.doesNotThrow(() => group.commit());
  });
});
