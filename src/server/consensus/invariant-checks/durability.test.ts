import { describe, it } from "node:test";
import { emptyHardState } from "../raft/hard-state.ts";
import { assertViolation, FakeCluster, hardState, noop, snapshotAt } from "../testing/fake-engines.ts";
import { command } from "../testing/raft-harness.ts";

describe("durability", () => {
  const [a, b] = [command(1, 2), command(1, 3)];
  const state = hardState({ epoch: 1 });

  it("is violated if a restart recovers less than was durable", () => {
    const cluster = new FakeCluster();
    cluster.store(1n, [a, b]);
    const entries = cluster.engine(1n).log.slice(0, 2);
    assertViolation("durability", /starts with last index 2 .*durable index: 3/, () =>
      cluster.start(1n, { entries, state }),
    );
  });

  it("is violated if a restart recovers part of a write, or a later write without an earlier one", () => {
    const cluster = new FakeCluster();
    cluster.write(1n, [a, b]);
    const entries = cluster.engine(1n).log.slice(0, 2);
    assertViolation("durability", /in-flight writes: 1/, () => cluster.start(1n, { entries, state }));
    const secondCluster = new FakeCluster();
    secondCluster.write(1n, [a]);
    secondCluster.write(1n, [], { state: hardState({ epoch: 4 }) });
    assertViolation("durability", /no prefix/, () =>
      secondCluster.start(1n, { entries: secondCluster.engine(1n).log.slice(0, 1), state: hardState({ epoch: 4 }) }),
    );
  });

  it("allows any prefix of the in-flight writes to survive", () => {
    for (const survivors of [0, 1, 2]) {
      const cluster = new FakeCluster();
      cluster.write(1n, [a]);
      cluster.write(1n, [b]);
      cluster.start(1n, { entries: cluster.engine(1n).log.slice(0, 1 + survivors), state });
    }
  });

  it("is violated if the hard state regresses or a snapshot is lost", () => {
    const cluster = new FakeCluster();
    cluster.store(1n, [], { state: hardState({ ...emptyHardState, epoch: 3 }) });
    assertViolation("durability", /no prefix/, () => cluster.start(1n, { entries: cluster.engine(1n).log, state }));
    const secondCluster = new FakeCluster();
    secondCluster.step(1n, {}, { type: "compact", snapshot: snapshotAt(1, 1), upTo: 1 });
    assertViolation("durability", /starts from a snapshot at index 0, but a snapshot at index 1 was durable/, () =>
      secondCluster.start(1n, { entries: secondCluster.engine(1n).log, state }),
    );
  });

  it("allows a snapshot to replace an uncommitted divergent log", () => {
    const cluster = new FakeCluster();
    cluster.store(1n, [command(1, 2), command(1, 3)]);
    cluster.becomeLeader(2n, 2, [2n, 3n]);
    for (const id of [2n, 3n]) cluster.store(id, [noop(2, 2)]);
    cluster.step(2n, { commit: 2 });
    cluster.step(1n, {}, { type: "snapshotReceived", from: 2n, snapshot: snapshotAt(2, 2) });
    cluster.start(1n, { snapshot: snapshotAt(2, 2), state });
  });

  it("is violated if entries are missing after a detectable fault and the restart is not marked untrusted", () => {
    const clusterAfterLoss = (): FakeCluster => {
      const cluster = new FakeCluster();
      cluster.store(1n, [a]);
      cluster.properties.recordDataLoss(1n, /* detectable */ true);
      return cluster;
    };
    const cluster = clusterAfterLoss();
    assertViolation("durability", /lost durable entry 2 and starts with last index 0/, () =>
      cluster.start(1n, { state: null }, { commit: 0 }),
    );
    clusterAfterLoss().start(1n, { untrusted: true, state: null }, { commit: 0 });
    const intact = clusterAfterLoss();
    intact.start(1n, { entries: [...intact.engine(1n).log], state });
  });

  it("allows a loss that is undetectable or reported as untrusted", () => {
    const cluster = new FakeCluster();
    cluster.store(1n, [a]);
    cluster.properties.recordDataLoss(1n);
    cluster.start(1n, { state: null }, { commit: 0 });
    const secondCluster = new FakeCluster();
    secondCluster.store(1n, [a]);
    secondCluster.start(1n, { untrusted: true, state: null }, { commit: 0 });
  });
});
