import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { maxPeerReads } from "../common/leader-reads.ts";
import { Cluster } from "../testing/cluster.ts";
import { zabKind } from "./kind.ts";
import { type HarnessEffects, ofType, ZabHarness } from "./testing/harness.ts";

const read = (harness: ZabHarness, id = 1): HarnessEffects => harness.step({ type: "read", id });
const pong = (
  harness: ZabHarness,
  from: bigint,
  effects: HarnessEffects,
  promiseMs = 0,
  untrusted = false,
): HarnessEffects => {
  const [ping] = ofType(effects.sent, "ping").filter(({ to, message }) => to === from && message.wantsResponse);
  assert.ok(ping, "a heartbeat round is in flight");
  const { session, round, sentAt } = ping.message;
  return harness.receive(from, { type: "pong", session, round, sentAt, promiseMs }, { untrusted });
};
const leaseOptions = { leaseReads: true, electionTimeoutMs: 1000, clockDriftMs: 100 };

describe("read index", () => {
  it("takes a round of pings that began after the read; all reads of a turn share it", () => {
    const harness = new ZabHarness();
    harness.settle();
    const old = harness.tick(100);
    harness.engine.step({ type: "read", id: 1 }, harness.now);
    harness.engine.step({ type: "read", id: 2 }, harness.now);
    const effects = harness.take();
    assert.equal(pong(harness, 2n, old).reads.length, 0, "a response to an earlier round confirms no read");
    assert.deepEqual(pong(harness, 2n, effects).reads, [
      { id: 1, index: 2 },
      { id: 2, index: 2 },
    ]);
  });

  it("waits until the leader has committed an entry of its own epoch", () => {
    const harness = new ZabHarness();
    harness.lead();
    assert.equal(ofType(read(harness).sent, "ping").length, 0);
    harness.sync();
    const settled = harness.ack(2n, 2);
    assert.deepEqual(pong(harness, 2n, settled).reads, [{ id: 1, index: 2 }]);
  });

  it("is given by a leader that is alone at once, and by nobody who prepares an epoch", () => {
    const alone = new ZabHarness({ voters: [1n] });
    alone.tick(1);
    for (let i = 0; i < 3; i++) alone.sync();
    assert.deepEqual(read(alone).reads, [{ id: 1, index: 2 }]);
    const candidate = new ZabHarness();
    candidate.prepare();
    assert.equal(read(candidate).refused[0]?.reason, "no leader");
  });

  it("is confirmed by no learner and no member under suspicion", () => {
    const harness = new ZabHarness({ learners: [4n] });
    harness.settle();
    harness.accept(4n, harness.history, { counts: false });
    harness.ack(4n, 2);
    const effects = read(harness);
    assert.equal(pong(harness, 4n, effects).reads.length, 0);
    assert.equal(pong(harness, 2n, effects, 0, true).reads.length, 0);
  });

  it("is not given any more when the leadership ends", () => {
    const harness = new ZabHarness();
    harness.settle();
    read(harness);
    const { refused } = harness.invite(3n, 9, { leads: true });
    assert.deepEqual(
      refused.map(({ id, reason }) => [id, reason]),
      [[1, "leadership lost"]],
    );
  });

  it("is bounded for peers", () => {
    const harness = new ZabHarness();
    harness.lead();
    for (let token = 0; token < maxPeerReads; token++) harness.receive(2n, { type: "readRequest", token });
    const { sent } = harness.receive(2n, { type: "readRequest", token: maxPeerReads });
    assert.equal(ofType(sent, "readResponse")[0]?.message.ok, false);
  });
});

describe("a follower's read", () => {
  it("is asked of the leader, and given back when no answer comes", () => {
    const harness = new ZabHarness();
    assert.equal(read(harness).refused[0]?.reason, "no leader");
    harness.invite(2n, 2, { leads: true });
    const [request] = ofType(read(harness, 5).sent, "readRequest");
    assert.ok(request);
    const { token } = request.message;
    const foreign = harness.receive(3n, { type: "readResponse", token, index: 9, ok: true });
    assert.equal(foreign.reads.length, 0, "not from a leader");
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
  it("answers at once, from the sending of the ping on, less the drift; not a moment longer", () => {
    const harness = new ZabHarness({ options: leaseOptions });
    harness.settle();
    const effects = harness.tick(100);
    const sent = harness.now;
    harness.now += 50;
    pong(harness, 2n, effects, 1000);
    harness.now = sent + 899;
    assert.deepEqual(read(harness).reads, [{ id: 1, index: 2 }]);
    harness.now = sent + 900;
    assert.deepEqual(read(harness, 2).reads, []);
  });

  it("is over for the epoch once somebody was told to take over", () => {
    const harness = new ZabHarness({ options: leaseOptions });
    harness.settle();
    pong(harness, 2n, harness.tick(100), 1000);
    harness.step({ type: "transfer", id: 1, to: 2n });
    assert.deepEqual(read(harness).reads, []);
  });

  it("holds in whole groups whatever happens to links, clocks and members", () => {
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
    assert.ok(cluster.readsDone.length > 10);
  });
});
