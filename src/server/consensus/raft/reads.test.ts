import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { maxForwardedReads } from "../common/forwarded-reads.ts";
import { maxPeerReads } from "../common/leader-reads.ts";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { type HarnessEffects, ofType, RaftHarness } from "../testing/raft-harness.ts";
import { raftProtocol } from "../testing/raft-protocol.ts";

const createCluster = (options: Partial<ClusterOptions> = {}): Cluster =>
  new Cluster(raftProtocol, { seed: 5, voters: [1n, 2n, 3n], ...options });
const read = (harness: RaftHarness, id = 1): HarnessEffects => harness.step({ type: "read", id });
const respondToHeartbeat = (
  harness: RaftHarness,
  from: bigint,
  effects: HarnessEffects,
  leaseDurationMs = 0,
): HarnessEffects => {
  const [heartbeat] = ofType(effects.sent, "heartbeat").filter(
    ({ to, message }) => to === from && message.wantsResponse,
  );
  assert.ok(heartbeat, "a heartbeat round is in flight");
  const { session, round, sentAt } = heartbeat.message;
  return harness.receive(from, { type: "heartbeatResponse", session, round, sentAt, leaseDurationMs });
};
const leaseOptions = { leaseReads: true, electionTimeoutMs: 1000, clockDriftMs: 100 };

describe("read index", () => {
  it("requires a heartbeat round started after the read, shared by all reads of one event-loop iteration", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    const old = harness.tick(100);
    harness.engine.step({ type: "read", id: 1 }, harness.now);
    harness.engine.step({ type: "read", id: 2 }, harness.now);
    const effects = harness.takeEffects();
    assert.equal(
      ofType(effects.sent, "heartbeat").length,
      2,
      "both reads share one heartbeat to each of the two peers",
    );
    assert.equal(
      respondToHeartbeat(harness, 2n, old).reads.length,
      0,
      "a response to an earlier heartbeat round confirms no reads",
    );
    assert.deepEqual(respondToHeartbeat(harness, 2n, effects).reads, [
      { id: 1, index: 2 },
      { id: 2, index: 2 },
    ]);
    assert.equal(respondToHeartbeat(harness, 3n, effects).reads.length, 0, "reads are confirmed only once");
  });

  it("the next heartbeat confirms a read whose own heartbeats were lost", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    read(harness);
    assert.equal(respondToHeartbeat(harness, 3n, harness.tick(100)).reads.length, 1);
  });

  it("a single voter confirms a read immediately", () => {
    const harness = new RaftHarness({ voters: [1n] });
    harness.tick(1);
    harness.sync();
    harness.sync();
    assert.deepEqual(read(harness).reads, [{ id: 1, index: 2 }]);
  });

  it("responses from learners and untrusted members do not confirm reads", () => {
    const harness = new RaftHarness({ learners: [4n] });
    harness.electAndCommit();
    const effects = read(harness);
    assert.equal(respondToHeartbeat(harness, 4n, effects).reads.length, 0);
    const [heartbeat] = ofType(effects.sent, "heartbeat");
    assert.ok(heartbeat);
    const { session, round, sentAt } = heartbeat.message;
    const response = { type: "heartbeatResponse" as const, session, round, sentAt, leaseDurationMs: 0 };
    assert.equal(harness.receive(2n, response, { untrusted: true }).reads.length, 0);
    assert.equal(harness.receive(3n, response).reads.length, 1);
  });
});

describe("reads on a follower", () => {
  it("get their index from the leader, with one request per event-loop iteration", () => {
    const harness = new RaftHarness();
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    harness.engine.step({ type: "read", id: 1 }, harness.now);
    harness.engine.step({ type: "read", id: 2 }, harness.now);
    const requests = ofType(harness.takeEffects().sent, "readRequest");
    assert.deepEqual(
      requests.map(({ to }) => to),
      [2n],
    );
    const response = { type: "readResponse" as const, token: requests[0]?.message.token ?? 0, index: 8, ok: true };
    assert.deepEqual(harness.receive(2n, response).reads, [
      { id: 1, index: 8 },
      { id: 2, index: 8 },
    ]);
    assert.equal(harness.receive(2n, response).reads.length, 0);

    const c = createCluster();
    const leader = c.elect();
    c.run(300);
    c.propose(leader, new Uint8Array([1]));
    c.run(20);
    c.read(leader === 3n ? 2n : 3n);
    c.run(50);
    assert.equal(c.completedReads.at(-1)?.index, c.committed);
  });

  it("are refused if no leader is known, if the leader changes, or if it does not respond", () => {
    const harness = new RaftHarness();
    assert.equal(read(harness).refused[0]?.reason, "no leader");
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    assert.equal(ofType(read(harness, 2).sent, "readRequest")[0]?.to, 2n);
    const changed = harness.append(3n, 3, { index: 1, epoch: 1 }, []);
    assert.deepEqual(
      changed.refused.map(({ id, reason }) => [id, reason]),
      [[2, "leadership lost"]],
    );
    read(harness, 3);
    harness.append(3n, 3, { index: 1, epoch: 1 }, []);
    const late = Array.from({ length: 41 }, () => {
      harness.append(3n, 3, { index: 1, epoch: 1 }, []);
      return harness.tick(25).refused;
    }).flat();
    assert.deepEqual(
      late.map(({ id, reason }) => [id, reason]),
      [[3, "leadership lost"]],
    );
    assert.match(late[0]?.detail ?? "", /did not respond within 1000 ms/);
  });

  it("ignore a response to a request from before a restart", () => {
    const requestToken = (seed: number): number => {
      const harness = new RaftHarness({ options: { seed } });
      harness.append(2n, 2, { index: 1, epoch: 1 }, []);
      const [request] = ofType(read(harness).sent, "readRequest");
      return request?.message.token ?? 0;
    };
    assert.notEqual(requestToken(1), requestToken(2));
    const harness = new RaftHarness({ options: { seed: 2 } });
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    read(harness);
    const late = harness.receive(2n, { type: "readResponse", token: requestToken(1), index: 1, ok: true });
    assert.equal(late.reads.length, 0);
    assert.equal(
      harness.receive(2n, { type: "readResponse", token: requestToken(2), index: 1, ok: true }).reads.length,
      1,
    );
  });

  it("are refused if the follower has too many pending reads, or the leader too many pending read requests", () => {
    const follower = new RaftHarness();
    follower.append(2n, 2, { index: 1, epoch: 1 }, []);
    for (let id = 0; id <= maxForwardedReads; id++) follower.engine.step({ type: "read", id }, follower.now);
    const { refused, sent } = follower.takeEffects();
    assert.deepEqual(
      refused.map(({ id, reason }) => [id, reason]),
      [[maxForwardedReads, "no leader"]],
    );
    assert.equal(ofType(sent, "readRequest").length, 1);

    const leader = new RaftHarness();
    leader.becomeLeader();
    for (let token = 1; token <= maxPeerReads; token++) leader.receive(2n, { type: "readRequest", token });
    const rejected = leader.receive(2n, { type: "readRequest", token: maxPeerReads + 1 });
    assert.equal(ofType(rejected.sent, "readResponse")[0]?.message.ok, false);
  });

  it("are rejected immediately if forwarded to a member that is not the leader", () => {
    const harness = new RaftHarness();
    const { sent } = harness.receive(2n, { type: "readRequest", token: 44 });
    assert.deepEqual(ofType(sent, "readResponse")[0]?.message, {
      type: "readResponse",
      token: 44,
      index: 0,
      ok: false,
    });
  });
});

describe("lease reads", () => {
  const createLeader = (options = {}): RaftHarness => {
    const harness = new RaftHarness({ options: { ...leaseOptions, ...options } });
    harness.electAndCommit();
    return harness;
  };

  it("require lease promises from a quorum, which a follower gives only once the promise duration is durable", () => {
    const harness = createLeader();
    respondToHeartbeat(harness, 2n, harness.tick(100), 0);
    assert.equal(read(harness).reads.length, 0, "the response carried no lease promise");
    respondToHeartbeat(harness, 2n, harness.tick(100), 1000);
    assert.equal(read(harness, 2).reads.length, 1);

    const heartbeat = {
      type: "heartbeat" as const,
      session: 1,
      toIncarnation: 0,
      round: 1,
      sentAt: 5,
      commitIndex: 1,
      commitEpoch: 1,
    };
    const promisedMs = (follower: RaftHarness): number | undefined =>
      ofType(
        follower.receive(2n, { ...heartbeat, wantsResponse: true, trusted: false }, { epoch: 2 }).sent,
        "heartbeatResponse",
      )[0]?.message.leaseDurationMs;
    const follower = new RaftHarness({ options: leaseOptions });
    assert.equal(promisedMs(follower), 0, "the follower makes no lease promise until the promise duration is durable");
    follower.sync();
    assert.equal(promisedMs(follower), 1000);
    assert.equal(promisedMs(new RaftHarness()), 0, "a member without lease reads promises nothing");
  });

  it("an election waits for the lease promises to expire, even if the link to the leader is lost", () => {
    const c = createCluster({ engine: leaseOptions, reportLinks: true });
    const oldLeader = c.elect();
    c.run(2000);
    const before = c.time;
    c.crash(oldLeader);
    c.elect();
    assert.ok(c.time - before > 850, `elected after ${c.time - before} ms, while the lease may still have been valid`);
    assert.ok(c.time - before < 1300, `elected after ${c.time - before} ms, too long after the promise expired`);
  });
});
