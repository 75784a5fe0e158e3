import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Cluster } from "../testing/cluster.ts";
import { zabKind } from "./kind.ts";
import { type HarnessEffects, ofType, ZabHarness } from "./testing/harness.ts";

const transfer = (harness: ZabHarness, to: bigint): HarnessEffects => harness.step({ type: "transfer", id: 9, to });

describe("leadership transfer", () => {
  it("waits until the target has caught up, and refuses proposals meanwhile", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    harness.propose();
    assert.equal(ofType(transfer(harness, 2n).sent, "timeoutNow").length, 0);
    assert.equal(harness.engine.status.transferee, 2n);
    assert.equal(harness.propose().refused[0]?.reason, "transferring leadership");
    const [request] = ofType(harness.ack(2n, 3).sent, "timeoutNow");
    assert.equal(request?.to, 2n);
  });

  it("is refused on a non-leader, or if there is no valid target", () => {
    const harness = new ZabHarness({ learners: [4n] });
    assert.equal(transfer(harness, 2n).refused[0]?.reason, "not leader");
    harness.electAndCommit();
    for (const to of [4n, 77n]) assert.equal(transfer(harness, to).refused[0]?.reason, "bad transferee");
    const singleVoter = new ZabHarness({ voters: [1n] });
    singleVoter.tick(1);
    for (let i = 0; i < 3; i++) singleVoter.sync();
    assert.equal(transfer(singleVoter, 0n).refused[0]?.reason, "bad transferee");
  });

  it("is aborted after a timeout, or by a transfer to the leader itself", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    transfer(harness, 3n);
    for (let i = 0; i < 11; i++) {
      harness.tick(100);
      harness.ack(2n, 2);
    }
    assert.equal(harness.engine.status.transferee, 0n);
    transfer(harness, 3n);
    transfer(harness, 1n);
    assert.equal(harness.engine.status.transferee, 0n);
  });

  it("makes the target prepare the next epoch immediately, marked as a transfer", () => {
    const harness = new ZabHarness();
    harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
    harness.sync();
    assert.equal(
      harness.receive(3n, { type: "timeoutNow" }, { epoch: 2 }).sent.length,
      0,
      "ignores a request from a non-leader",
    );
    assert.equal(
      harness.receive(2n, { type: "timeoutNow" }, { epoch: 1 }).sent.length,
      0,
      "ignores a request from another epoch",
    );
    const { sent } = harness.receive(2n, { type: "timeoutNow" }, { epoch: 2 });
    assert.deepEqual(
      ofType(sent, "leaderInfo").map(({ message, envelope }) => [message.transfer, envelope.epoch]),
      [
        [true, 3],
        [true, 3],
      ],
    );
  });

  it("does not make the old leader start an election if it learns of the target's epoch before LEADERINFO", () => {
    const roleAfterLaterEpoch = (transferring: boolean): string => {
      const harness = new ZabHarness();
      harness.electAndCommit();
      if (transferring) transfer(harness, 2n);
      harness.receive(2n, { type: "followerInfo", session: 1, rejected: true }, { epoch: 3 });
      return harness.engine.status.role;
    };
    assert.deepEqual([roleAfterLaterEpoch(true), roleAfterLaterEpoch(false)], ["follower", "preCandidate"]);
  });

  it("moves leadership to each member of a cluster, which keeps committing", () => {
    const cluster = new Cluster(zabKind, { seed: 8, voters: [1n, 2n, 3n] });
    for (const to of [1n, 2n, 3n, 1n]) {
      const leader = cluster.elect();
      cluster.run(200);
      const { time } = cluster;
      cluster.transfer(leader, to);
      cluster.runUntil(() => cluster.leader === to, 1_000, `${to} leads`);
      assert.ok(cluster.time - time < 30);
      const call = cluster.propose(cluster.elect(), new Uint8Array([1]));
      cluster.run(50);
      assert.ok(cluster.isCommitted(call));
    }
  });

  it("starts automatically when the leader's disk stalls", () => {
    const cluster = new Cluster(zabKind, { seed: 9, voters: [1n, 2n, 3n] });
    const leader = cluster.elect();
    cluster.member(leader).diskDelayMs = Number.POSITIVE_INFINITY;
    cluster.propose(leader, new Uint8Array([1]));
    cluster.runUntil(() => cluster.leader !== leader && cluster.leader !== 0n, 5_000, "another member leads");
    cluster.run(5_000);
    assert.notEqual(cluster.leader, leader);
  });
});
