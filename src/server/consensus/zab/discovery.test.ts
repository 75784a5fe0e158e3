import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { decodeHardState } from "./hard-state.ts";
import { ofType, ZabHarness } from "./testing/harness.ts";

describe("a prospective leader", () => {
  it("holds LEADERINFO until its own acceptance of the epoch is durable", () => {
    const harness = new ZabHarness({ epochs: [1, 1] });
    const effects = harness.prepareEpoch();
    const leaderInfos = ofType(effects.sent, "leaderInfo");
    assert.deepEqual(
      leaderInfos.map(({ to, requiredWrite }) => [to, requiredWrite > 0]),
      [
        [2n, true],
        [3n, true],
      ],
    );
    const { acceptedEpoch, acceptedFrom, currentEpoch } = decodeHardState(harness.state);
    assert.deepEqual([acceptedEpoch, acceptedFrom, currentEpoch], [2, 1n, 1]);
  });

  it("prepares an epoch above the accepted epochs of all members that voted for it", () => {
    const harness = new ZabHarness();
    harness.startElection();
    harness.vote(2n, 1n, harness.history, 1, { epoch: 41 });
    assert.deepEqual([harness.engine.status.role, harness.engine.status.epoch], ["candidate", 42]);
  });

  it("starts synchronisation once a quorum has accepted the epoch and its own acceptance is durable", () => {
    const harness = new ZabHarness({ epochs: [1] });
    const { history } = harness;
    harness.startElection();
    harness.vote(2n, 1n, history);
    harness.receiveAckEpoch(2n, history);
    assert.equal(decodeHardState(harness.state).currentEpoch, 1);
    const { sent } = harness.sync();
    assert.equal(decodeHardState(harness.state).currentEpoch, 2);
    const [proposal] = ofType(sent, "propose");
    assert.deepEqual([proposal?.to, proposal?.message.prevIndex, proposal?.message.newLeader], [2n, 2, true]);
    assert.equal(harness.engine.status.role, "candidate");
  });

  it("gives up if a follower has a later current epoch or a longer log", () => {
    for (const laterHistory of [
      { epoch: 2, last: { epoch: 1, index: 1 } },
      { epoch: 1, last: { epoch: 1, index: 9 } },
    ]) {
      const harness = new ZabHarness({ epochs: [1] });
      harness.prepareEpoch();
      harness.receiveAckEpoch(3n, laterHistory);
      assert.equal(harness.engine.status.role, "preCandidate");
    }
  });

  it("gives up when a quorum refuses the epoch, and then does not vote for itself", () => {
    const harness = new ZabHarness();
    harness.prepareEpoch();
    for (const id of [2n, 3n]) harness.receive(id, { type: "followerInfo", session: 0, rejected: true });
    assert.equal(harness.engine.status.role, "preCandidate");
    const [notification] = ofType(harness.tick(200).sent, "notification");
    assert.equal(notification?.message.vote.leader, 0n);
  });

  it("does not count an ACKEPOCH from an untrusted member or with `countsTowardQuorum` unset", () => {
    const harness = new ZabHarness();
    const { history } = harness;
    harness.prepareEpoch();
    harness.receiveAckEpoch(3n, history, { countsTowardQuorum: false });
    harness.receive(
      2n,
      { type: "ackEpoch", session: harness.session(2n), history, countsTowardQuorum: true },
      { untrusted: true },
    );
    assert.equal(decodeHardState(harness.state).currentEpoch, 1);
  });
});

describe("a member that receives LEADERINFO", () => {
  it("persists the epoch and its proposer before sending ACKEPOCH", () => {
    const harness = new ZabHarness({ epochs: [1, 1] });
    const { sent, write } = harness.receiveLeaderInfo(2n, 5);
    const [ack] = ofType(sent, "ackEpoch");
    assert.deepEqual(ack?.message.history, { epoch: 1, last: { epoch: 1, index: 3 } });
    assert.deepEqual([ack?.message.countsTowardQuorum, ack?.requiredWrite], [true, write?.number]);
    const { acceptedEpoch, acceptedFrom, currentEpoch } = decodeHardState(harness.state);
    assert.deepEqual([acceptedEpoch, acceptedFrom, currentEpoch], [5, 2n, 1]);
    assert.deepEqual([harness.engine.status.epoch, harness.engine.status.leader], [5, 0n]);
  });

  it("after a restart, acknowledges its accepted epoch to the original proposer and refuses any other candidate", () => {
    const state = { acceptedEpoch: 5, acceptedFrom: 2n, currentEpoch: 1 };
    const harness = new ZabHarness({ state });
    const rivalResponses = harness.receiveLeaderInfo(3n, 5).sent;
    assert.equal(ofType(rivalResponses, "ackEpoch").length, 0);
    assert.equal(ofType(rivalResponses, "followerInfo")[0]?.message.rejected, true);
    const repeatedAcks = ofType(harness.receiveLeaderInfo(2n, 5).sent, "ackEpoch");
    assert.equal(repeatedAcks[0]?.message.countsTowardQuorum, true);
  });

  it("joins an established leader, and marks its ACKEPOCH as not counting towards the leader's quorum", () => {
    const harness = new ZabHarness({ state: { acceptedEpoch: 5, acceptedFrom: 2n, currentEpoch: 1 } });
    const [ack] = ofType(harness.receiveLeaderInfo(3n, 5, { isEstablishedLeader: true }).sent, "ackEpoch");
    assert.equal(ack?.message.countsTowardQuorum, false);
    assert.equal(harness.engine.status.leader, 3n);
    assert.equal(decodeHardState(harness.state).acceptedFrom, 2n);
    harness.receiveLeaderInfo(3n, 6, { isEstablishedLeader: true });
    assert.equal(decodeHardState(harness.state).acceptedFrom, 0n);
  });

  it("refuses a new epoch while its leader is alive, except for a leadership transfer", () => {
    const harness = new ZabHarness();
    harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
    const { sent } = harness.receiveLeaderInfo(3n, 3);
    assert.deepEqual(
      ofType(sent, "notification").map(({ to, message }) => [to, message.hasLeader, message.vote.leader]),
      [[3n, true, 2n]],
    );
    assert.equal(harness.engine.status.epoch, 2);
    harness.receiveLeaderInfo(3n, 3, { transfer: true });
    assert.equal(harness.engine.status.epoch, 3);
  });

  it("while untrusted, accepts an epoch only from an established leader", () => {
    const harness = new ZabHarness({ start: { untrusted: true } });
    assert.equal(ofType(harness.receiveLeaderInfo(2n, 4).sent, "ackEpoch").length, 0);
    assert.equal(
      ofType(harness.receiveLeaderInfo(2n, 4, { isEstablishedLeader: true }).sent, "ackEpoch")[0]?.message
        .countsTowardQuorum,
      false,
    );
  });

  it("refuses a new epoch until its lease promise expires, even after a link loss or a restart", () => {
    const options = { leaseReads: true };
    const harness = new ZabHarness({ options, state: { leaseDurationMs: 1000 } });
    harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
    harness.sync();
    harness.receive(
      2n,
      {
        type: "ping",
        session: 1,
        toIncarnation: harness.incarnation,
        round: 1,
        sentAt: 1,
        commitIndex: 0,
        commitEpoch: 0,
        expectedCount: 0,
        wantsResponse: true,
        trusted: false,
      },
      { epoch: 2, isEstablishedLeader: true },
    );
    harness.step({ type: "linkLost", peer: 2n });
    harness.receiveLeaderInfo(3n, 3);
    assert.equal(harness.engine.status.epoch, 2);
    harness.tick(400);
    harness.tick(400);
    harness.tick(201);
    harness.receiveLeaderInfo(3n, 3);
    assert.equal(harness.engine.status.epoch, 3);

    const restarted = new ZabHarness({ options, state: { acceptedEpoch: 2, currentEpoch: 2, leaseDurationMs: 1000 } });
    restarted.receiveLeaderInfo(3n, 3);
    assert.equal(restarted.engine.status.epoch, 2);
    restarted.tick(1001);
    restarted.receiveLeaderInfo(3n, 3);
    assert.equal(restarted.engine.status.epoch, 3);
  });
});

describe("a leader that learns of a later epoch", () => {
  it("starts an election and prepares a higher epoch, so that a stuck member can rejoin", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    harness.receive(3n, { type: "followerInfo", session: 0, rejected: true }, { epoch: 9 });
    assert.equal(harness.engine.status.role, "preCandidate");
    harness.vote(3n, 1n, harness.history, 9, { epoch: 9 });
    assert.deepEqual([harness.engine.status.role, harness.engine.status.epoch], ["candidate", 10]);
  });

  it("ignores the epoch if the sender is not a member", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    harness.receive(4n, { type: "followerInfo", session: 0, rejected: true }, { epoch: 9 });
    assert.equal(harness.engine.status.role, "leader");
  });
});
