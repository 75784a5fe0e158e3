import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type HarnessEffects, ofType, RaftHarness } from "../testing/raft-harness.ts";

// Scenario 17 in scenarios/failures.md [etcd-io/raft TestLeaderTransfer*].

const transfer = (harness: RaftHarness, to: bigint): HarnessEffects => harness.step({ type: "transfer", id: 9, to });

describe("leadership transfer (scenario 17)", () => {
  it("skips a peer with a stalled disk when choosing the transferee", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    harness.ack(2n, 2, { stalled: true });
    const { sent } = transfer(harness, 0n);
    assert.deepEqual([harness.engine.status.transferee, ofType(sent, "timeoutNow").length], [3n, 1]);
  });

  it("is refused on a non-leader or a single voter, or if the target is a learner, a non-member or untrusted", () => {
    const harness = new RaftHarness({ learners: [4n] });
    assert.equal(transfer(harness, 2n).refused[0]?.reason, "not leader");
    harness.electAndCommit();
    for (const to of [4n, 77n]) assert.equal(transfer(harness, to).refused[0]?.reason, "bad transferee");
    harness.ack(2n, 2, { untrusted: true });
    assert.equal(transfer(harness, 2n).refused[0]?.reason, "bad transferee");
    const singleVoter = new RaftHarness({ voters: [1n] });
    singleVoter.tick(1);
    singleVoter.sync();
    assert.equal(transfer(singleVoter, 0n).refused[0]?.reason, "bad transferee");
  });

  it("sends timeoutNow only once the target has caught up, and its vote request bypasses leader stickiness", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    harness.propose();
    assert.equal(ofType(transfer(harness, 2n).sent, "timeoutNow").length, 0);
    assert.equal(ofType(harness.ack(2n, 3).sent, "timeoutNow")[0]?.to, 2n);

    const voter = new RaftHarness();
    voter.append(2n, 2, { index: 1, epoch: 1 }, []);
    const request = { type: "vote" as const, lastIndex: 9, lastEpoch: 2 };
    const refused = voter.receive(3n, { ...request, transfer: false }, { epoch: 3 });
    assert.deepEqual(
      [refused.sent[0]?.message, voter.engine.status.epoch],
      [{ type: "voteResponse", granted: false }, 2],
    );
    const granted = voter.receive(3n, { ...request, transfer: true }, { epoch: 3 });
    assert.deepEqual(granted.sent[0]?.message, { type: "voteResponse", granted: true });
  });

  // Found by random seed 1000423: the target's responses to older messages can arrive before its vote request.
  it("the old leader starts no early election if it sees the target's epoch before the vote request", () => {
    const response = { type: "heartbeatResponse" as const, session: 1, round: 0, sentAt: 0, leaseDurationMs: 0 };
    const observeHigherEpoch = (isTransferring: boolean): HarnessEffects => {
      const harness = new RaftHarness();
      harness.electAndCommit();
      harness.ack(2n, 2);
      if (isTransferring) transfer(harness, 2n);
      const effects = harness.receive(2n, response, { epoch: 3 });
      assert.equal(harness.engine.status.role, "follower");
      return effects;
    };
    assert.equal(observeHigherEpoch(true).wakeAt, null);
    assert.notEqual(observeHigherEpoch(false).wakeAt, null);
  });

  it("timeoutNow is ignored by a learner, from an older epoch, or from a member other than the known leader", () => {
    const harness = new RaftHarness();
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    harness.receive(2n, { type: "timeoutNow" }, { epoch: 1 });
    harness.receive(3n, { type: "timeoutNow" }, { epoch: 2 });
    assert.equal(harness.engine.status.role, "follower");
    const { sent } = harness.receive(2n, { type: "timeoutNow" }, { epoch: 2 });
    assert.equal(harness.engine.status.role, "candidate");
    assert.ok(ofType(sent, "vote").every(({ message, requiredWrite }) => message.transfer && requiredWrite > 0));

    const learner = new RaftHarness({ voters: [2n, 3n], learners: [1n] });
    learner.append(2n, 2, { index: 1, epoch: 1 }, []);
    learner.receive(2n, { type: "timeoutNow" }, { epoch: 2 });
    assert.equal(learner.engine.status.role, "follower");
  });
});
