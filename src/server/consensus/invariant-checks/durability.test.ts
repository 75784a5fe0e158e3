import { describe, it } from "node:test";
import { noHardState } from "../raft/hard-state.ts";
import { assertViolation, FakeCluster, hardState, noop, snapshotAt } from "../testing/fake-engines.ts";
import { command } from "../testing/raft-harness.ts";

describe("durability", () => {
  const [a, b] = [command(1, 2), command(1, 3)];
  const state = hardState({ epoch: 1 });

  it("is violated if a restart recovers less than was durable", () => {
    const t = new FakeCluster();
    t.store(1n, [a, b]);
    const entries = t.engine(1n).log.slice(0, 2);
    assertViolation("durability", /starts with a log up to 2, .* 3 was durable/, () => t.start(1n, { entries, state }));
  });

  it("is violated if a restart recovers part of a write, or a later write without an earlier one", () => {
    const t = new FakeCluster();
    t.write(1n, [a, b]);
    const entries = t.engine(1n).log.slice(0, 2);
    assertViolation("durability", /1 writes were in flight/, () => t.start(1n, { entries, state }));
    const u = new FakeCluster();
    u.write(1n, [a]);
    u.write(1n, [], { state: hardState({ epoch: 4 }) });
    assertViolation("durability", /no prefix/, () =>
      u.start(1n, { entries: u.engine(1n).log.slice(0, 1), state: hardState({ epoch: 4 }) }),
    );
  });

  it("allows any prefix of the in-flight writes to survive", () => {
    for (const survivors of [0, 1, 2]) {
      const t = new FakeCluster();
      t.write(1n, [a]);
      t.write(1n, [b]);
      t.start(1n, { entries: t.engine(1n).log.slice(0, 1 + survivors), state });
    }
  });

  it("is violated if the hard state regresses or a snapshot is lost", () => {
    const t = new FakeCluster();
    t.store(1n, [], { state: hardState({ ...noHardState, epoch: 3 }) });
    assertViolation("durability", /no prefix/, () => t.start(1n, { entries: t.engine(1n).log, state }));
    const u = new FakeCluster();
    u.step(1n, {}, { type: "compact", snapshot: snapshotAt(1, 1), upTo: 1 });
    assertViolation("durability", /starts from a snapshot at 0, one at 1 was durable/, () =>
      u.start(1n, { entries: u.engine(1n).log, state }),
    );
  });

  it("allows a snapshot to replace an uncommitted divergent log", () => {
    const t = new FakeCluster();
    t.store(1n, [command(1, 2), command(1, 3)]);
    t.becomeLeader(2n, 2, [2n, 3n]);
    for (const id of [2n, 3n]) t.store(id, [noop(2, 2)]);
    t.step(2n, { commit: 2 });
    t.step(1n, {}, { type: "snapshotReceived", from: 2n, snapshot: snapshotAt(2, 2) });
    t.start(1n, { snapshot: snapshotAt(2, 2), state });
  });

  it("is violated if entries are missing after a detectable fault and the restart is not marked untrusted", () => {
    const clusterAfterLoss = (): FakeCluster => {
      const t = new FakeCluster();
      t.store(1n, [a]);
      t.properties.recordDataLoss(1n, true);
      return t;
    };
    const t = clusterAfterLoss();
    assertViolation("durability", /trusts a log that ends at 0, though 2 was durable/, () =>
      t.start(1n, { state: null }, { commit: 0 }),
    );
    clusterAfterLoss().start(1n, { untrusted: true, state: null }, { commit: 0 });
    const intact = clusterAfterLoss();
    intact.start(1n, { entries: [...intact.engine(1n).log], state });
  });

  it("allows a loss that is undetectable or reported as untrusted", () => {
    const t = new FakeCluster();
    t.store(1n, [a]);
    t.properties.recordDataLoss(1n);
    t.start(1n, { state: null }, { commit: 0 });
    const u = new FakeCluster();
    u.store(1n, [a]);
    u.start(1n, { untrusted: true, state: null }, { commit: 0 });
  });
});
