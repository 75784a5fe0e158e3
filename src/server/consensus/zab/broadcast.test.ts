import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import type { Ping } from "./messages.ts";
import { command, type HarnessEffects, membershipEntry, ofType, ZabHarness } from "./testing/harness.ts";

const indexes = (effects: HarnessEffects): number[] => effects.committed.map(({ index }) => index);
const ping = (harness: ZabHarness, rest: Partial<Ping>): Ping => ({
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
  ...rest,
});

/** Member 1 follows 2 in epoch 2, and has adopted its history of one entry. */
function follower(): ZabHarness {
  const harness = new ZabHarness();
  harness.invite(2n, 2, { leads: true });
  harness.stream(2n, 2, { counter: 0, prevIndex: 1, prevEpoch: 1, newLeader: true, leads: true });
  harness.sync();
  return harness;
}

describe("a leader", () => {
  it("commits its history when a quorum has adopted it, and before its own first entry", () => {
    const harness = new ZabHarness({ epochs: [1, 1] });
    harness.take();
    const effects = harness.lead();
    assert.deepEqual(indexes(effects), [2, 3]);
    assert.deepEqual([harness.engine.status.role, harness.engine.status.settled], ["leader", false]);
    assert.deepEqual(harness.engine.entryAt(4)?.epoch, 2);
  });

  it("commits in order what a quorum has on disk, itself only when it has", () => {
    const harness = new ZabHarness({ voters: [1n, 2n, 3n] });
    harness.settle();
    harness.propose("a");
    harness.propose("b");
    assert.deepEqual(indexes(harness.ack(2n, 4)), []);
    assert.deepEqual(indexes(harness.sync()), [3, 4]);
  });

  it("does not count acknowledgements of who has not adopted the epoch", () => {
    const harness = new ZabHarness({ voters: [1n, 2n, 3n, 4n, 5n] });
    harness.settle([2n, 3n]);
    const late = { epoch: 1, last: { epoch: 1, index: 1 } };
    harness.accept(4n, late, { counts: false });
    harness.propose();
    harness.sync();
    harness.ack(2n, 3);
    assert.deepEqual(indexes(harness.ack(4n, 3, { adopted: false })), []);
    assert.deepEqual(indexes(harness.ack(4n, 3)), [3]);
  });

  it("sends proposals to all who acknowledged the epoch, commits to those who adopted it", () => {
    const harness = new ZabHarness();
    harness.settle([2n]);
    harness.accept(3n, { epoch: 1, last: { epoch: 1, index: 1 } }, { counts: false });
    const { sent } = harness.propose();
    const stream = ofType([...sent], "propose").map(({ to, message }) => [to, message.commit]);
    assert.deepEqual(stream, [
      [2n, 2],
      [3n, 0],
    ]);
    harness.sync();
    const commitPings = ofType(harness.ack(2n, 3).sent, "ping").map(({ to, message }) => [to, message.commitIndex]);
    assert.deepEqual(commitPings, [[2n, 3]]);
    // UPTODATE: the newest commit, not the one of the history.
    const late = ofType(harness.ack(3n, 3).sent, "ping").map(({ to, message }) => [to, message.commitIndex]);
    assert.deepEqual(late, [[3n, 3]]);
  });

  it("informs learners of what is committed only", () => {
    const harness = new ZabHarness({ voters: [1n, 2n], learners: [4n] });
    harness.settle();
    harness.accept(4n, { epoch: 1, last: { epoch: 1, index: 1 } }, { counts: false });
    harness.ack(4n, 2);
    const first = harness.propose();
    assert.equal(ofType(first.sent, "propose").filter(({ to }) => to === 4n).length, 0);
    harness.sync();
    const [inform] = ofType(harness.ack(2n, 3).sent, "propose");
    assert.deepEqual([inform?.to, inform?.message.entries.length, inform?.message.commit], [4n, 1, 3]);
  });

  it("begins a session anew from what the peer has when something is missing", () => {
    const harness = new ZabHarness();
    harness.settle();
    const session = harness.session(2n);
    for (const text of ["a", "b", "c"]) harness.propose(text);
    const { sent } = harness.reportGap(2n, { index: 3, epoch: 2 });
    const [again] = ofType(sent, "propose");
    assert.ok(again !== undefined && again.message.session > session);
    const { counter, prevIndex, newLeader, entries } = again.message;
    assert.deepEqual([counter, prevIndex, newLeader, entries.length], [0, 3, false, 2]);
    assert.equal(harness.engine.status.role, "leader");
  });

  it("drops what claims more than was sent, or is of another session", () => {
    const harness = new ZabHarness();
    harness.settle();
    const before = harness.engine.status.droppedMessages;
    harness.ack(2n, 77);
    const position = { index: 2, epoch: 0 };
    harness.receive(2n, { type: "ack", session: 999, ok: true, adopted: true, position });
    assert.equal(harness.engine.status.droppedMessages, before + 2);
    assert.equal(harness.engine.status.peers.get(2n)?.match, 2);
  });
});

describe("a follower", () => {
  it("acknowledges once a turn, when everything it speaks of is on disk", () => {
    const harness = follower();
    const { sent, write } = harness.stream(2n, 2, { counter: 1, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)] });
    const [ack] = ofType(sent, "ack");
    assert.deepEqual([ack?.message.position.index, ack?.message.adopted, ack?.after], [2, true, write?.number]);
  });

  it("ignores a doubled proposal, but says again what it has", () => {
    const harness = follower();
    const message = { counter: 1, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)] };
    harness.stream(2n, 2, message);
    harness.sync();
    const { sent, write } = harness.stream(2n, 2, message);
    assert.equal(write, null);
    assert.equal(ofType(sent, "ack")[0]?.message.position.index, 2);
  });

  it("asks for a new session on a gap, once, and takes nothing of the old one any more", () => {
    const harness = follower();
    const gap = harness.stream(2n, 2, { counter: 2, prevIndex: 2, prevEpoch: 2, entries: [command(2, 3)] });
    const [rejection] = ofType(gap.sent, "ack");
    assert.deepEqual([rejection?.message.ok, rejection?.message.position], [false, { index: 1, epoch: 1 }]);
    const more = harness.stream(2n, 2, { counter: 3, prevIndex: 3, prevEpoch: 2, entries: [command(2, 4)] });
    assert.deepEqual([more.sent.length, harness.engine.status.lastIndex], [0, 1]);
    assert.equal(harness.engine.status.leader, 2n, "no election");
    const newSession = { session: 2, counter: 0, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)] };
    harness.stream(2n, 2, newSession);
    assert.equal(harness.engine.status.lastIndex, 2);
  });

  it("finds out by a ping that the end of the stream got lost", () => {
    const harness = follower();
    const { sent } = harness.receive(2n, ping(harness, { expectedCount: 2 }), { epoch: 2, leads: true });
    assert.equal(ofType(sent, "ack")[0]?.message.ok, false);
    const again = follower();
    const response = again.receive(2n, ping(again, { expectedCount: 1 }), { epoch: 2, leads: true });
    assert.equal(ofType(response.sent, "ack")[0]?.message.ok, true, "only the acknowledgement was lost");
  });

  it("commits what a ping names only if it is the entry it holds", () => {
    const harness = follower();
    harness.stream(2n, 2, { counter: 1, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)] });
    const receivePing = (commitEpoch: number): HarnessEffects =>
      harness.receive(2n, ping(harness, { commitIndex: 2, commitEpoch }), { epoch: 2, leads: true });
    assert.deepEqual(indexes(receivePing(3)), []);
    assert.deepEqual(indexes(receivePing(2)), [2]);
  });

  it("commits nothing before it has adopted the epoch", () => {
    const harness = new ZabHarness();
    harness.invite(2n, 2, { leads: true });
    const stream = { counter: 0, prevIndex: 1, prevEpoch: 1, entries: [command(2, 2)], commit: 2, leads: true };
    assert.deepEqual(indexes(harness.stream(2n, 2, stream)), []);
  });

  it("drops what follows NEWLEADER's history, and nothing that agrees with it", () => {
    const harness = new ZabHarness({ epochs: [1, 1, 1] });
    harness.invite(2n, 2);
    const entries = [command(1, 2), command(1, 3)];
    const { write } = harness.stream(2n, 2, { counter: 0, prevIndex: 1, prevEpoch: 1, entries, newLeader: true });
    assert.deepEqual([write?.truncateFrom, write?.entries.length], [4, 0]);
  });

  it("never touches what is committed, whatever it is told", () => {
    const harness = new ZabHarness({ epochs: [1, 1], state: { commit: 3 } });
    harness.take();
    harness.invite(2n, 2);
    const other = harness.stream(2n, 2, {
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      entries: [command(2, 2), command(2, 3)],
    });
    assert.deepEqual([other.write?.truncateFrom ?? null, other.notices.at(-1)?.level], [null, "warn"]);
    const short = harness.stream(2n, 2, { session: 2, counter: 0, prevIndex: 1, prevEpoch: 1, newLeader: true });
    assert.equal(short.notices.at(-1)?.level, "warn");
    assert.equal(harness.engine.status.lastIndex, 3);
  });

  it("follows the memberships of its log, also back", () => {
    const harness = new ZabHarness();
    const joint = createMembership([1n, 2n, 3n, 4n]);
    harness.invite(2n, 2);
    harness.stream(2n, 2, { counter: 0, prevIndex: 1, prevEpoch: 1, entries: [membershipEntry(2, 2, joint)] });
    assert.equal(harness.engine.status.membership.voters.length, 4);
    harness.invite(3n, 3, { leads: true });
    harness.stream(3n, 3, { counter: 0, prevIndex: 1, prevEpoch: 1, newLeader: true });
    assert.equal(harness.engine.status.membership.voters.length, 3);
  });

  it("takes no message that is meant for a former life of it", () => {
    const harness = follower();
    const old = { session: 9, counter: 0, prevIndex: 1, prevEpoch: 1, toIncarnation: 1, leads: true };
    const { sent } = harness.stream(2n, 2, old);
    assert.deepEqual(
      sent.map(({ message }) => message.type),
      ["followerInfo"],
    );
  });
});
