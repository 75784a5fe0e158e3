import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { SnapshotMeta } from "../engine.ts";
import { createMembership } from "../membership.ts";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { command, type HarnessEffects, ofType, RaftHarness } from "../testing/raft-harness.ts";
import { raftProtocol } from "../testing/raft-protocol.ts";

const createCluster = (options: Partial<ClusterOptions> = {}): Cluster =>
  new Cluster(raftProtocol, { seed: 5, voters: [1n, 2n, 3n], snapshotEvery: 10, keepEntries: 3, ...options });
const threeVoters = createMembership([1n, 2n, 3n]);
const meta = (epoch: number, index: number, membership = threeVoters): SnapshotMeta => ({ epoch, index, membership });
const receiveSnapshot = (harness: RaftHarness, snapshot: SnapshotMeta): HarnessEffects =>
  harness.step({ type: "snapshotReceived", from: 2n, snapshot });

/**
 * Creates a leader that has committed up to index 10 and compacted up to 8. Member 2 is up to date, and member 3 has
 * acknowledged nothing.
 */
function createCompactedLeader(): RaftHarness {
  const harness = new RaftHarness({ epochs: [1, 1, 1, 1, 1, 1, 1, 1] });
  harness.electAndCommit([2n]);
  harness.step({ type: "applied", index: 10 });
  harness.step({ type: "compact", snapshot: meta(1, 9), upTo: 8 });
  return harness;
}

describe("sending a snapshot", () => {
  it("sends one snapshot to a peer that needs compacted entries, then resumes replication after it", () => {
    const harness = createCompactedLeader();
    const refusal = {
      type: "appendResponse" as const,
      ok: false,
      session: 1,
      index: 9,
      hintIndex: 3,
      hintEpoch: 1,
      lastIndex: 3,
    };
    const { sendSnapshot } = harness.receive(3n, refusal);
    assert.deepEqual(sendSnapshot, [{ to: 3n, index: 8 }]);
    assert.equal(harness.engine.status.peers.get(3n)?.state, "snapshot");
    assert.deepEqual(harness.tick(100).sendSnapshot, []);
    assert.equal(ofType(harness.propose().sent, "append").filter(({ to }) => to === 3n).length, 0);
    harness.step({ type: "snapshotSent", to: 3n, index: 9, ok: true });
    assert.deepEqual(
      [harness.engine.status.peers.get(3n)?.state, harness.engine.status.peers.get(3n)?.next],
      ["probe", 10],
    );
    harness.ack(3n, 9);
    const peer = harness.engine.status.peers.get(3n);
    assert.deepEqual([peer?.state, peer?.match, peer?.next], ["replicate", 9, 12]);
  });

  it("retries a failed snapshot only after the next heartbeat response", () => {
    const harness = createCompactedLeader();
    const refusal = {
      type: "appendResponse" as const,
      ok: false,
      session: 1,
      index: 9,
      hintIndex: 3,
      hintEpoch: 1,
      lastIndex: 3,
    };
    harness.receive(3n, refusal);
    const failed = harness.step({ type: "snapshotSent", to: 3n, index: 8, ok: false });
    assert.deepEqual(failed.sendSnapshot, []);
    const response = { type: "heartbeatResponse" as const, session: 1, round: 0, sentAt: 0, leaseDurationMs: 0 };
    assert.deepEqual(harness.receive(3n, response).sendSnapshot, [{ to: 3n, index: 8 }]);
  });

  it("resumes replication if the peer catches up during a snapshot transfer, even if the transfer then fails", () => {
    const harness = createCompactedLeader();
    const refusal = {
      type: "appendResponse" as const,
      ok: false,
      session: 1,
      index: 9,
      hintIndex: 3,
      hintEpoch: 1,
      lastIndex: 3,
    };
    harness.receive(3n, refusal);
    harness.ack(3n, 9);
    assert.equal(harness.engine.status.peers.get(3n)?.state, "replicate");
    harness.step({ type: "snapshotSent", to: 3n, index: 8, ok: false });
    assert.equal(harness.engine.status.peers.get(3n)?.state, "replicate");
  });

  it("a wiped member that restarts during a stream of writes catches up from a snapshot", () => {
    const c = createCluster({ checkDurable: false });
    const leader = c.elect();
    for (let i = 0; i < 40; i++) {
      c.propose(leader, new Uint8Array([i]));
      c.run(2);
    }
    const wiped = leader === 3n ? 2n : 3n;
    c.crash(wiped);
    Object.assign(c.member(wiped).disk, { entries: [], state: null, snapshot: null });
    c.properties.recordDataLoss(wiped);
    c.start(wiped);
    for (let i = 0; i < 100; i++) {
      c.propose(leader, new Uint8Array([i]));
      c.run(5);
    }
    c.runUntil(() => c.haveConverged([wiped]), 1000, "the wiped member catches up");
  });
});

describe("receiving a snapshot", () => {
  it("restarts the log after the snapshot, and acknowledges only once the write is durable", () => {
    const harness = new RaftHarness({ epochs: [1, 1], state: { epoch: 3 } });
    harness.append(2n, 3, { index: 3, epoch: 1 }, []);
    const effects = receiveSnapshot(harness, meta(3, 20));
    assert.deepEqual(
      [effects.installSnapshot, effects.write?.snapshot, effects.committed],
      [meta(3, 20), meta(3, 20), []],
    );
    const [response] = ofType(effects.sent, "appendResponse");
    assert.deepEqual([response?.to, response?.message.index, response?.requiredWrite], [2n, 20, effects.write?.number]);
    const { commit, applied, firstIndex, lastIndex } = harness.engine.status;
    assert.deepEqual([commit, applied, firstIndex, lastIndex], [20, 20, 21, 20]);
    const next = harness.append(2n, 3, { index: 20, epoch: 3 }, [command(3, 21)], 21);
    assert.deepEqual(
      next.committed.map(({ index }) => index),
      [21],
    );
  });

  it("advances the commit index without installing the snapshot if the log already contains its entries", () => {
    const harness = new RaftHarness({ epochs: [1, 1, 1] });
    harness.takeEffects();
    const effects = receiveSnapshot(harness, meta(1, 3));
    assert.deepEqual([effects.installSnapshot, effects.write, effects.committed.length], [null, null, 2]);
    assert.equal(harness.engine.status.lastIndex, 4);
  });

  // Scenario 39 in scenarios/failures.md [etcd#10219].
  it("scenario 39: persists the new log start and the epoch atomically, in one write", () => {
    const harness = new RaftHarness();
    const { write } = receiveSnapshot(harness, meta(5, 20));
    assert.ok(write !== null && write.snapshot !== null && write.state !== null);
    assert.equal(harness.engine.status.epoch, 5);
  });

  // Scenario 40 in scenarios/failures.md [etcd#18055, #20657, #7470].
  it("scenario 40: installs the newer of two snapshots received in one event-loop iteration, in either order", () => {
    for (const order of [
      [20, 30],
      [30, 20],
    ]) {
      const harness = new RaftHarness();
      for (const index of order) {
        harness.engine.step({ type: "snapshotReceived", from: 2n, snapshot: meta(3, index) }, harness.now);
      }
      const { installSnapshot, write } = harness.takeEffects();
      assert.deepEqual([installSnapshot?.index, write?.snapshot?.index, harness.engine.status.commit], [30, 30, 30]);
    }
  });

  it("responds to a stale snapshot with the commit index and does not install it", () => {
    const harness = new RaftHarness();
    harness.append(2n, 3, { index: 1, epoch: 1 }, [command(3, 2), command(3, 3)], 3);
    const { sent, installSnapshot } = receiveSnapshot(harness, meta(3, 2));
    assert.deepEqual([ofType(sent, "appendResponse")[0]?.message.index, installSnapshot], [3, null]);
  });
});

describe("compaction", () => {
  it("discards entries up to the given index and keeps the rest for slightly lagging peers", () => {
    const harness = createCompactedLeader();
    assert.deepEqual(
      [harness.engine.status.firstIndex, harness.engine.entryAt(8), harness.engine.entryAt(9)?.index],
      [9, null, 9],
    );
  });

  it("throws if the snapshot covers unemitted entries, has a wrong epoch or membership, or ends before upTo", () => {
    const compactAt = (snapshot: SnapshotMeta, upTo = 1): (() => unknown) => {
      const harness = new RaftHarness({ epochs: [1, 1] });
      harness.electAndCommit();
      return () => harness.step({ type: "compact", snapshot, upTo });
    };
    assert.throws(compactAt(meta(1, 9)), /covers entries that were never emitted/);
    assert.throws(compactAt(meta(7, 2)), /has epoch 7, but the log entry has epoch 1/);
    assert.throws(
      compactAt(meta(1, 2, createMembership([9n]))),
      /membership of the snapshot at 2 does not match the log/,
    );
    assert.throws(compactAt(meta(1, 2), 3), /cannot discard entries up to 3/);
  });

  it("after a restart, the log starts after the snapshot and all members converge", () => {
    const c = createCluster();
    const leader = c.elect();
    for (let i = 0; i < 25; i++) {
      c.propose(leader, new Uint8Array([i]));
      c.run(3);
    }
    for (const id of [1n, 2n, 3n]) c.restart(id);
    c.elect();
    c.run(500);
    assert.ok(c.haveConverged([1n, 2n, 3n]));
    assert.ok(c.engine(1n).status.firstIndex > 10);
  });
});
