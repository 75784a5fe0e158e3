import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import type { Ping } from "./messages.ts";
import { command, type HarnessEffects, membershipEntry, ofType, ZabHarness } from "./testing/harness.ts";

const committedIndexes = (effects: HarnessEffects): number[] => effects.committed.map(({ index }) => index);
const ping = (harness: ZabHarness, overrides: Partial<Ping>): Ping => ({
  type: "ping",
  session: 1,
  toIncarnation: harness.incarnation,
  round: 1,
  sentAt: 1,
  commitIndex: 0,
  commitEpoch: 0,
  expectedCount: 0,
  wantsResponse: false,
  trusted: false,
  ...overrides,
});

/** Returns member 1 as a follower of member 2 in epoch 2, with an adopted history of one entry. */
function syncedFollower(): ZabHarness {
  const harness = new ZabHarness();
  harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
  harness.receivePropose(2n, 2, { counter: 0, prevIndex: 1, prevEpoch: 1, newLeader: true, isEstablishedLeader: true });
  harness.sync();
  return harness;
}

describe("a leader", () => {
  it("commits its history once a quorum has adopted it, before committing its own first entry", () => {
    const harness = new ZabHarness({ epochs: [1, 1] });
    harness.take();
    const effects = harness.becomeLeader();
    assert.deepEqual(committedIndexes(effects), [2, 3]);
    assert.deepEqual([harness.engine.status.role, harness.engine.status.settled], ["leader", false]);
    assert.deepEqual(harness.engine.entryAt(4)?.epoch, 2);
  });

  it("commits entries in order once they are durable on a quorum, counting itself only after its own sync", () => {
    const harness = new ZabHarness({ voters: [1n, 2n, 3n] });
    harness.electAndCommit();
    harness.propose("a");
    harness.propose("b");
    assert.deepEqual(committedIndexes(harness.ack(2n, 4)), []);
    assert.deepEqual(committedIndexes(harness.sync()), [3, 4]);
  });

  it("does not count acknowledgements from a follower that has not adopted the epoch", () => {
    const harness = new ZabHarness({ voters: [1n, 2n, 3n, 4n, 5n] });
    harness.electAndCommit([2n, 3n]);
    const joinerHistory = { epoch: 1, last: { epoch: 1, index: 1 } };
    harness.receiveAckEpoch(4n, joinerHistory, { countsTowardQuorum: false });
    harness.propose();
    harness.sync();
    harness.ack(2n, 3);
    assert.deepEqual(committedIndexes(harness.ack(4n, 3, { adopted: false })), []);
    assert.deepEqual(committedIndexes(harness.ack(4n, 3)), [3]);
  });

  it("sends a follower proposals after its ACKEPOCH, but the commit index only once it has adopted the epoch", () => {
    const harness = new ZabHarness();
    harness.electAndCommit([2n]);
    harness.receiveAckEpoch(3n, { epoch: 1, last: { epoch: 1, index: 1 } }, { countsTowardQuorum: false });
    const { sent } = harness.propose();
    const stream = ofType([...sent], "propose").map(({ to, message }) => [to, message.commit]);
    assert.deepEqual(stream, [
      [2n, 2],
      [3n, 0],
    ]);
    harness.sync();
    const commitPings = ofType(harness.ack(2n, 3).sent, "ping").map(({ to, message }) => [to, message.commitIndex]);
    assert.deepEqual(commitPings, [[2n, 3]]);
    // UPTODATE carries the latest commit index, not the end of the synchronised history.
    const upToDatePings = ofType(harness.ack(3n, 3).sent, "ping").map(({ to, message }) => [to, message.commitIndex]);
    assert.deepEqual(upToDatePings, [[3n, 3]]);
  });

  it("sends only committed entries to learners", () => {
    const harness = new ZabHarness({ voters: [1n, 2n], learners: [4n] });
    harness.electAndCommit();
    harness.receiveAckEpoch(4n, { epoch: 1, last: { epoch: 1, index: 1 } }, { countsTowardQuorum: false });
    harness.ack(4n, 2);
    const proposed = harness.propose();
    assert.equal(ofType(proposed.sent, "propose").filter(({ to }) => to === 4n).length, 0);
    harness.sync();
    const [inform] = ofType(harness.ack(2n, 3).sent, "propose");
    assert.deepEqual([inform?.to, inform?.message.entries.length, inform?.message.commit], [4n, 1, 3]);
  });

  it("starts a new session from the follower's last entry when the follower reports a gap", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    const session = harness.session(2n);
    for (const text of ["a", "b", "c"]) harness.propose(text);
    const { sent } = harness.reportGap(2n, { index: 3, epoch: 2 });
    const [resent] = ofType(sent, "propose");
    assert.ok(resent !== undefined && resent.message.session > session);
    const { counter, prevIndex, newLeader, entries } = resent.message;
    assert.deepEqual([counter, prevIndex, newLeader, entries.length], [0, 3, false, 2]);
    assert.equal(harness.engine.status.role, "leader");
  });

  it("drops an acknowledgement of unsent entries or from another session", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    const droppedBefore = harness.engine.status.droppedMessages;
    harness.ack(2n, 77);
    const position = { index: 2, epoch: 0 };
    harness.receive(2n, { type: "ack", session: 999, ok: true, adopted: true, position });
    assert.equal(harness.engine.status.droppedMessages, droppedBefore + 2);
    assert.equal(harness.engine.status.peers.get(2n)?.match, 2);
  });
});

describe("a follower", () => {
  it("holds its acknowledgement until the acknowledged entries are durable", () => {
    const harness = syncedFollower();
    const { sent, write } = harness.receivePropose(2n, 2, {
      counter: 1,
      prevIndex: 1,
      prevEpoch: 1,
      entries: [command(2, 2)],
    });
    const [ack] = ofType(sent, "ack");
    assert.deepEqual([ack?.message.position.index, ack?.message.adopted, ack?.requiredWrite], [2, true, write?.number]);
  });

  it("acknowledges a duplicate proposal again without writing it", () => {
    const harness = syncedFollower();
    const message = { counter: 1, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)] };
    harness.receivePropose(2n, 2, message);
    harness.sync();
    const { sent, write } = harness.receivePropose(2n, 2, message);
    assert.equal(write, null);
    assert.equal(ofType(sent, "ack")[0]?.message.position.index, 2);
  });

  it("requests a new session once after a gap, and ignores the rest of the old session", () => {
    const harness = syncedFollower();
    const gap = harness.receivePropose(2n, 2, { counter: 2, prevIndex: 2, prevEpoch: 2, entries: [command(2, 3)] });
    const [rejection] = ofType(gap.sent, "ack");
    assert.deepEqual([rejection?.message.ok, rejection?.message.position], [false, { index: 1, epoch: 1 }]);
    const afterGap = harness.receivePropose(2n, 2, {
      counter: 3,
      prevIndex: 3,
      prevEpoch: 2,
      entries: [command(2, 4)],
    });
    assert.deepEqual([afterGap.sent.length, harness.engine.status.lastIndex], [0, 1]);
    assert.equal(harness.engine.status.leader, 2n, "the follower keeps its leader instead of starting an election");
    const newSession = { session: 2, counter: 0, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)] };
    harness.receivePropose(2n, 2, newSession);
    assert.equal(harness.engine.status.lastIndex, 2);
  });

  it("detects from a ping that the last messages of the stream were lost", () => {
    const harness = syncedFollower();
    const { sent } = harness.receive(2n, ping(harness, { expectedCount: 2 }), { epoch: 2, isEstablishedLeader: true });
    assert.equal(ofType(sent, "ack")[0]?.message.ok, false);
    const upToDateFollower = syncedFollower();
    const response = upToDateFollower.receive(2n, ping(upToDateFollower, { expectedCount: 1 }), {
      epoch: 2,
      isEstablishedLeader: true,
    });
    assert.equal(
      ofType(response.sent, "ack")[0]?.message.ok,
      true,
      "the follower reports no gap if only its acknowledgement was lost",
    );
  });

  it("advances the commit index from a ping only if its own entry at that index has the same epoch", () => {
    const harness = syncedFollower();
    harness.receivePropose(2n, 2, { counter: 1, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)] });
    const receivePing = (commitEpoch: number): HarnessEffects =>
      harness.receive(2n, ping(harness, { commitIndex: 2, commitEpoch }), { epoch: 2, isEstablishedLeader: true });
    assert.deepEqual(committedIndexes(receivePing(3)), []);
    assert.deepEqual(committedIndexes(receivePing(2)), [2]);
  });

  it("commits nothing before it has adopted the epoch", () => {
    const harness = new ZabHarness();
    harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
    const stream = {
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      entries: [command(2, 2)],
      commit: 2,
      isEstablishedLeader: true,
    };
    assert.deepEqual(committedIndexes(harness.receivePropose(2n, 2, stream)), []);
  });

  it("on NEWLEADER, truncates entries beyond the leader's history and keeps the matching ones", () => {
    const harness = new ZabHarness({ epochs: [1, 1, 1] });
    harness.receiveLeaderInfo(2n, 2);
    const entries = [command(1, 2), command(1, 3)];
    const { write } = harness.receivePropose(2n, 2, {
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      entries,
      newLeader: true,
    });
    assert.deepEqual([write?.truncateFrom, write?.entries.length], [4, 0]);
  });

  it("refuses to overwrite or truncate committed entries, and logs a warning", () => {
    const harness = new ZabHarness({ epochs: [1, 1], state: { commit: 3 } });
    harness.take();
    harness.receiveLeaderInfo(2n, 2);
    const conflicting = harness.receivePropose(2n, 2, {
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      entries: [command(2, 2), command(2, 3)],
    });
    assert.deepEqual([conflicting.write?.truncateFrom ?? null, conflicting.notices.at(-1)?.level], [null, "warn"]);
    const tooShort = harness.receivePropose(2n, 2, {
      session: 2,
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      newLeader: true,
    });
    assert.equal(tooShort.notices.at(-1)?.level, "warn");
    assert.equal(harness.engine.status.lastIndex, 3);
  });

  it("applies a membership entry on append and reverts it on truncation", () => {
    const harness = new ZabHarness();
    const membership = createMembership([1n, 2n, 3n, 4n]);
    harness.receiveLeaderInfo(2n, 2);
    harness.receivePropose(2n, 2, {
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      entries: [membershipEntry(2, 2, membership)],
    });
    assert.equal(harness.engine.status.membership.voters.length, 4);
    harness.receiveLeaderInfo(3n, 3, { isEstablishedLeader: true });
    harness.receivePropose(3n, 3, { counter: 0, prevIndex: 1, prevEpoch: 1, newLeader: true });
    assert.equal(harness.engine.status.membership.voters.length, 3);
  });

  it("ignores a proposal addressed to a previous incarnation and sends FOLLOWERINFO", () => {
    const harness = syncedFollower();
    const staleProposal = {
      session: 9,
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      toIncarnation: 1,
      isEstablishedLeader: true,
    };
    const { sent } = harness.receivePropose(2n, 2, staleProposal);
    assert.deepEqual(
      sent.map(({ message }) => message.type),
      ["followerInfo"],
    );
  });
});
