import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { maxPeerReads } from "../common/leader-reads.ts";
import { Cluster } from "../testing/cluster.ts";
import { zabKind } from "./kind.ts";
import { type HarnessEffects, ofType, ZabHarness } from "./testing/harness.ts";

const read = (harness: ZabHarness, id = 1): HarnessEffects => harness.step({ type: "read", id });
/** Delivers the response of `from` to the ping that `effects` sent to it. */
const pong = (
  harness: ZabHarness,
  from: bigint,
  effects: HarnessEffects,
  leaseDurationMs = 0,
  untrusted = false,
): HarnessEffects => {
  const [ping] = ofType(effects.sent, "ping").filter(({ to, message }) => to === from && message.wantsResponse);
  assert.ok(ping, "a heartbeat round is in flight");
  const { session, round, sentAt } = ping.message;
  return harness.receive(from, { type: "pong", session, round, sentAt, leaseDurationMs }, { untrusted });
};
const leaseOptions = { leaseReads: true, electionTimeoutMs: 1000, clockDriftMs: 100 };

describe("read index", () => {
  it("is confirmed only by a heartbeat round that started after the read, and concurrent reads share that round", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    const earlierRound = harness.tick(100);
    harness.engine.step({ type: "read", id: 1 }, harness.now);
    harness.engine.step({ type: "read", id: 2 }, harness.now);
    const effects = harness.take();
    assert.equal(pong(harness, 2n, earlierRound).reads.length, 0, "a response to an earlier round confirms no read");
    assert.deepEqual(pong(harness, 2n, effects).reads, [
      { id: 1, index: 2 },
      { id: 2, index: 2 },
    ]);
  });

  it("waits until the leader has committed an entry of its own epoch", () => {
    const harness = new ZabHarness();
    harness.becomeLeader();
    assert.equal(ofType(read(harness).sent, "ping").length, 0);
    harness.sync();
    const firstCommit = harness.ack(2n, 2);
    assert.deepEqual(pong(harness, 2n, firstCommit).reads, [{ id: 1, index: 2 }]);
  });

  it("is granted immediately by a single-voter leader, and refused by a prospective leader", () => {
    const singleVoter = new ZabHarness({ voters: [1n] });
    singleVoter.tick(1);
    for (let i = 0; i < 3; i++) singleVoter.sync();
    assert.deepEqual(read(singleVoter).reads, [{ id: 1, index: 2 }]);
    const candidate = new ZabHarness();
    candidate.prepareEpoch();
    assert.equal(read(candidate).refused[0]?.reason, "no leader");
  });

  it("is not confirmed by a learner or an untrusted member", () => {
    const harness = new ZabHarness({ learners: [4n] });
    harness.electAndCommit();
    harness.receiveAckEpoch(4n, harness.history, { countsTowardQuorum: false });
    harness.ack(4n, 2);
    const effects = read(harness);
    assert.equal(pong(harness, 4n, effects).reads.length, 0);
    const leaseDurationMs = 0;
    const untrusted = true;
    assert.equal(pong(harness, 2n, effects, leaseDurationMs, untrusted).reads.length, 0);
  });

  it("is refused when leadership is lost", () => {
    const harness = new ZabHarness();
    harness.electAndCommit();
    read(harness);
    const { refused } = harness.receiveLeaderInfo(3n, 9, { isEstablishedLeader: true });
    assert.deepEqual(
      refused.map(({ id, reason }) => [id, reason]),
      [[1, "leadership lost"]],
    );
  });

  it("is refused for a peer's request once the limit on pending reads is reached", () => {
    const harness = new ZabHarness();
    harness.becomeLeader();
    for (let token = 0; token < maxPeerReads; token++) harness.receive(2n, { type: "readRequest", token });
    const { sent } = harness.receive(2n, { type: "readRequest", token: maxPeerReads });
    assert.equal(ofType(sent, "readResponse")[0]?.message.ok, false);
  });
});

describe("a follower's read", () => {
  it("is forwarded to the leader, and refused if no response arrives", () => {
    const harness = new ZabHarness();
    assert.equal(read(harness).refused[0]?.reason, "no leader");
    harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
    const [request] = ofType(read(harness, 5).sent, "readRequest");
    assert.ok(request);
    const { token } = request.message;
    const nonLeaderResponse = harness.receive(3n, { type: "readResponse", token, index: 9, ok: true });
    assert.equal(nonLeaderResponse.reads.length, 0, "a read response from a member other than the leader is ignored");
    assert.deepEqual(harness.receive(2n, { type: "readResponse", token, index: 4, ok: true }).reads, [
      { id: 5, index: 4 },
    ]);
    read(harness, 6);
    harness.tick(400);
    harness.tick(400);
    assert.deepEqual(harness.tick(400).refused[0]?.reason, "leadership lost");
  });
});

describe("a lease", () => {
  it("lets the leader serve reads immediately until the ping's send time plus the promised duration, minus the clock drift allowance", () => {
    const harness = new ZabHarness({ options: leaseOptions });
    harness.electAndCommit();
    const effects = harness.tick(100);
    const pingSentAt = harness.now;
    harness.now += 50;
    pong(harness, 2n, effects, 1000);
    harness.now = pingSentAt + 899;
    assert.deepEqual(read(harness).reads, [{ id: 1, index: 2 }]);
    harness.now = pingSentAt + 900;
    assert.deepEqual(read(harness, 2).reads, []);
  });

  it("is not used once a leadership transfer has started", () => {
    const harness = new ZabHarness({ options: leaseOptions });
    harness.electAndCommit();
    pong(harness, 2n, harness.tick(100), 1000);
    harness.step({ type: "transfer", id: 1, to: 2n });
    assert.deepEqual(read(harness).reads, []);
  });

  it("serves no stale reads while an isolated leader is replaced", () => {
    const cluster = new Cluster(zabKind, { seed: 21, voters: [1n, 2n, 3n], engine: leaseOptions, reportLinks: true });
    const leader = cluster.elect();
    cluster.run(500);
    cluster.isolate(leader);
    for (const id of [1n, 2n, 3n]) if (id !== leader) cluster.feed(id, { type: "linkLost", peer: leader });
    for (let i = 0; i < 100; i++) {
      if (cluster.engine(leader).status.role === "leader") cluster.read(leader);
      if (cluster.leader !== 0n) cluster.propose(cluster.leader, new Uint8Array(1));
      cluster.run(25);
    }
    assert.notEqual(cluster.leader, leader);
    assert.ok(cluster.completedReads.length > 10);
  });
});
