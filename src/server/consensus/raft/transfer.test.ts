import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type HarnessEffects, ofType, RaftHarness } from "../testing/raft-harness.ts";

// Scenario 17 [ER TestLeaderTransfer* (15 tests)].

const transfer = (harness: RaftHarness, to: bigint): HarnessEffects => harness.step({ type: "transfer", id: 9, to });

describe("a leader transfer (scenario 17)", () => {
  it("does not go to a peer whose disk stalls, unless that is asked for", () => {
    const harness = new RaftHarness();
    harness.settle();
    harness.ack(2n, 2, { stalled: true });
    const { sent } = transfer(harness, 0n);
    assert.deepEqual([harness.engine.status.transferee, ofType(sent, "timeoutNow").length], [3n, 1]);
  });

  it("to a learner, a stranger or an untrusted member is refused", () => {
    const harness = new RaftHarness({ learners: [4n] });
    assert.equal(transfer(harness, 2n).refused[0]?.reason, "not leader");
    harness.settle();
    for (const to of [4n, 77n]) assert.equal(transfer(harness, to).refused[0]?.reason, "bad transferee");
    harness.ack(2n, 2, { untrusted: true });
    assert.equal(transfer(harness, 2n).refused[0]?.reason, "bad transferee");
    const alone = new RaftHarness({ voters: [1n] });
    alone.tick(1);
    alone.sync();
    assert.equal(transfer(alone, 0n).refused[0]?.reason, "bad transferee");
  });

  it("tells the target only when it holds everything, and its election passes members that believe in the leader", () => {
    const harness = new RaftHarness();
    harness.settle();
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

  // Seed 1000423 and others: the target's answers to older messages overtake its request for a vote.
  it("is not undone by the old leader, when it hears of the target's epoch before it is asked for its vote", () => {
    const response = { type: "heartbeatResponse" as const, session: 1, round: 0, sentAt: 0, promiseMs: 0 };
    const after = (isTransferring: boolean): HarnessEffects => {
      const harness = new RaftHarness();
      harness.settle();
      harness.ack(2n, 2);
      if (isTransferring) transfer(harness, 2n);
      const effects = harness.receive(2n, response, { epoch: 3 });
      assert.equal(harness.engine.status.role, "follower");
      return effects;
    };
    assert.equal(after(true).wakeAt, null);
    assert.notEqual(after(false).wakeAt, null);
  });

  it("a message that asks to stand is followed only from the leader of this epoch, by a voter", () => {
    const harness = new RaftHarness();
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    harness.receive(2n, { type: "timeoutNow" }, { epoch: 1 });
    harness.receive(3n, { type: "timeoutNow" }, { epoch: 2 });
    assert.equal(harness.engine.status.role, "follower");
    const { sent } = harness.receive(2n, { type: "timeoutNow" }, { epoch: 2 });
    assert.equal(harness.engine.status.role, "candidate");
    assert.ok(ofType(sent, "vote").every(({ message, after }) => message.transfer && after > 0));

    const learner = new RaftHarness({ voters: [2n, 3n], learners: [1n] });
    learner.append(2n, 2, { index: 1, epoch: 1 }, []);
    learner.receive(2n, { type: "timeoutNow" }, { epoch: 2 });
    assert.equal(learner.engine.status.role, "follower");
  });
});
