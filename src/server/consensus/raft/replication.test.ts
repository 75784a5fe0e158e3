import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { command, ofType, RaftHarness } from "../testing/raft-harness.ts";
import { raftProtocol } from "../testing/raft-protocol.ts";

const createCluster = (options: Partial<ClusterOptions> = {}): Cluster =>
  new Cluster(raftProtocol, { seed: 5, voters: [1n, 2n, 3n], ...options });
const firstPosition = { index: 1, epoch: 1 };

describe("commit", () => {
  it("a leader counts its own log only as far as it is durable, but can commit before its own write completes", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    const { lastIndex } = harness.engine.status;
    harness.propose();
    assert.equal(
      harness.ack(2n, lastIndex + 1).committed.length,
      0,
      "one peer's acknowledgement is not a quorum while the leader's own write is not durable",
    );
    assert.equal(harness.ack(3n, lastIndex + 1).committed.length, 1, "two peers form a quorum without the leader");
    harness.propose();
    harness.ack(2n, lastIndex + 2);
    assert.equal(harness.sync().committed.length, 1);
  });

  it("without a send delay, the leader sends a new commit index immediately, and again in the next heartbeat", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    harness.propose();
    harness.sync();
    const { sent } = harness.ack(2n, 3);
    const heartbeats = ofType(sent, "heartbeat");
    assert.deepEqual(
      heartbeats.map(({ to, message }) => [to, message.commitIndex, message.wantsResponse]),
      [
        [2n, 3, false],
        [3n, 3, false],
      ],
    );
    assert.equal(ofType(harness.tick(100).sent, "heartbeat")[0]?.message.commitIndex, 3);
  });

  it("a heartbeat advances the commit index only if the follower has the leader's entry at that index", () => {
    const harness = new RaftHarness({ epochs: [2, 2] });
    const heartbeat = {
      type: "heartbeat" as const,
      session: 1,
      toIncarnation: 0,
      round: 1,
      sentAt: 0,
      wantsResponse: true,
      trusted: false,
    };
    harness.receive(2n, { ...heartbeat, commitIndex: 3, commitEpoch: 3 }, { epoch: 4 });
    assert.equal(harness.engine.status.commit, 1);
    harness.receive(2n, { ...heartbeat, commitIndex: 9, commitEpoch: 3 }, { epoch: 4 });
    assert.equal(harness.engine.status.commit, 1);
    const { committed } = harness.receive(2n, { ...heartbeat, commitIndex: 3, commitEpoch: 2 }, { epoch: 4 });
    assert.equal(committed.length, 2);
  });

  it("an append advances the commit index only up to its last entry, not over older unverified entries", () => {
    const harness = new RaftHarness({ epochs: [2, 2, 2] });
    harness.append(2n, 3, firstPosition, [command(2, 2)], 4);
    assert.equal(harness.engine.status.commit, 2);
  });
});

describe("a follower", () => {
  it("truncates its log at the first conflict with a newer leader's log", () => {
    const harness = new RaftHarness({ epochs: [2, 2, 2] });
    const { write } = harness.append(2n, 4, { index: 2, epoch: 2 }, [command(3, 3), command(4, 4)]);
    assert.deepEqual([write?.truncateFrom, write?.entries.map((entry) => entry.epoch)], [3, [3, 4]]);
  });

  it("rejects an append whose previous entry has a different epoch", () => {
    const harness = new RaftHarness({ epochs: [2, 2, 3, 3] });
    const { sent, write } = harness.append(2n, 5, { index: 4, epoch: 4 }, [command(5, 5)]);
    const [response] = ofType(sent, "appendResponse");
    assert.deepEqual([response?.message.ok, response?.message.index], [false, 4]);
    assert.deepEqual([response?.message.hintIndex, response?.message.hintEpoch], [4, 3]);
    assert.deepEqual([write?.entries, write?.truncateFrom, harness.engine.status.lastIndex], [[], null, 5]);
  });

  it("rejects an append from a stale leader and responds with the current epoch", () => {
    const harness = new RaftHarness({ state: { epoch: 6 } });
    const { sent } = harness.append(2n, 4, firstPosition, [command(4, 2)]);
    assert.deepEqual([sent[0]?.envelope.epoch, ofType(sent, "appendResponse")[0]?.message.ok], [6, false]);
    assert.equal(harness.engine.status.leader, 0n);
  });

  it("ignores an append from a second leader of the same epoch", () => {
    const harness = new RaftHarness();
    harness.append(2n, 4, firstPosition, [command(4, 2)]);
    const { notices } = harness.append(3n, 4, firstPosition, [command(4, 2, "other")]);
    assert.ok(notices.some(({ message }) => message.includes("claims to lead epoch 4")));
    assert.deepEqual([harness.engine.status.leader, harness.engine.entryAt(2)?.data], [2n, command(4, 2).data]);
  });
});

describe("flow control", () => {
  it("the leader sends one probe, then pipelines appends up to the limits on in-flight messages and bytes", () => {
    const harness = new RaftHarness({
      options: { maxInflightMessages: 3, maxMessageBytes: 50, maxInflightBytes: 100_000 },
    });
    const electionEffects = harness.becomeLeader([2n, 3n]);
    assert.equal(ofType(electionEffects.sent, "append").filter(({ to }) => to === 2n).length, 1);
    harness.propose("a".repeat(40));
    assert.equal(ofType(harness.propose("b".repeat(40)).sent, "append").length, 0, "the probe is still in flight");
    const pipelined = ofType(harness.ack(2n, 2).sent, "append");
    assert.deepEqual(
      pipelined.map(({ message }) => message.entries.length),
      [1, 1],
    );
    for (let i = 0; i < 5; i++) harness.propose("c".repeat(40));
    const peer = harness.engine.status.peers.get(2n);
    assert.deepEqual([peer?.state, peer?.inflightMessages, peer?.next], ["replicate", 3, 6]);
    assert.equal(
      ofType(harness.ack(2n, 3).sent, "append").length,
      1,
      "acknowledging one message lets the leader send exactly one more",
    );

    const byteLimited = new RaftHarness({ options: { maxInflightBytes: 100, maxMessageBytes: 60 } });
    byteLimited.electAndCommit();
    for (let i = 0; i < 5; i++) byteLimited.propose("d".repeat(40));
    assert.deepEqual(
      [
        byteLimited.engine.status.peers.get(2n)?.inflightBytes,
        byteLimited.engine.status.peers.get(2n)?.inflightMessages,
      ],
      // Two entries of 40 bytes, plus `entryOverheadBytes` each.
      [112, 2],
    );
  });

  it("the leader batches the proposals of one event-loop iteration into one message per peer, marked as bulk", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    const { epoch } = harness.engine.status;
    for (let i = 0; i < 3; i++)
      harness.engine.step({ type: "propose", id: i, epoch, data: new Uint8Array([i]) }, harness.now);
    const { sent, messages, write, accepted } = harness.takeEffects();
    assert.deepEqual(
      ofType(sent, "append").map(({ message }) => message.entries.length),
      [3, 3],
    );
    assert.ok(messages.every(({ bulk }) => bulk));
    assert.equal(write?.entries.length, 3);
    assert.deepEqual(
      accepted,
      [3, 4, 5].map((index, id) => ({ id, epoch, index })),
    );
  });

  it("the leader drops a response that acknowledges an index beyond its log or an unknown heartbeat round", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    harness.ack(2n, 99);
    harness.receive(2n, { type: "heartbeatResponse", session: 1, round: 99, sentAt: 0, leaseDurationMs: 0 });
    assert.deepEqual([harness.engine.status.peers.get(2n)?.match, harness.engine.status.droppedMessages], [2, 2]);
  });

  it("a proposal is refused, with the reason, if the member is not the leader or the proposal's epoch is stale", () => {
    const harness = new RaftHarness();
    assert.equal(harness.propose().refused[0]?.reason, "not leader");
    harness.electAndCommit();
    const stale = harness.step({ type: "propose", id: 4, epoch: 1, data: new Uint8Array(1) });
    assert.deepEqual(
      stale.refused.map(({ id, reason }) => [id, reason]),
      [[4, "stale epoch"]],
    );
  });
});

describe("a peer that restarts", () => {
  it("resumes replication without a data loss warning if its disk is intact", () => {
    const c = createCluster();
    const leader = c.elect();
    for (let i = 0; i < 10; i++) c.propose(leader, new Uint8Array([i]));
    c.run(300);
    const peer = leader === 3n ? 2n : 3n;
    c.restart(peer);
    c.run(400);
    const progress = c.engine(leader).status.peers.get(peer);
    assert.deepEqual(
      [progress?.state, progress?.match, progress?.lostData],
      ["replicate", c.engine(leader).status.lastIndex, false],
    );
    assert.ok(!c.notices.some(({ notice }) => notice.message.includes("restarted without")));
  });
});

describe("an untrusted member (one that may have lost acknowledged entries)", () => {
  it("counts towards quorums only after the other members have formed one and it has caught up", () => {
    const c = createCluster({ checkDurable: false, voters: [1n, 2n, 3n] });
    const leader = c.elect();
    for (let i = 0; i < 10; i++) c.propose(leader, new Uint8Array([i]));
    c.run(300);
    const [damaged = 0n, other = 0n] = [1n, 2n, 3n].filter((id) => id !== leader);
    c.crash(damaged);
    c.member(damaged).disk.entries.splice(5);
    c.properties.recordDataLoss(damaged);
    c.member(damaged).disk.untrusted = true;
    c.crash(other);
    c.start(damaged);
    const call = c.propose(leader, new Uint8Array([9]));
    c.run(800);
    assert.deepEqual([c.engine(damaged).status.untrusted, c.isCommitted(call)], [true, false]);
    c.run(5000);
    assert.equal(c.leader, 0n, "the leader and an untrusted member do not form a quorum");
    c.start(other);
    c.runUntil(() => !c.engine(damaged).status.untrusted, 10_000, "trusted again");
    c.run(300);
    assert.ok(c.haveConverged([1n, 2n, 3n]));
    // The member stays trusted after a restart.
    c.member(damaged).disk.untrusted = false;
    c.restart(damaged);
    assert.equal(c.engine(damaged).status.untrusted, false);
    c.crash(leader);
    c.elect();
  });

  // Simulator seed 200596 (with Paxos): a damaged log ended before a write that had replaced entries.
  it("ignores the saved commit index if the log lost its last writes", () => {
    const harness = new RaftHarness({ epochs: [1, 1, 1], state: { epoch: 2, commit: 4 }, start: { untrusted: true } });
    assert.deepEqual([harness.engine.status.commit, harness.takeEffects().committed], [0, []]);
    const prev = { prevIndex: 1, prevEpoch: 1 };
    const entries = [command(1, 2), command(2, 3), command(2, 4)];
    const { committed } = harness.receive(
      2n,
      { type: "append", session: 1, ...prev, commit: 4, entries },
      { epoch: 2 },
    );
    assert.deepEqual(
      committed.map(({ epoch, index }) => [epoch, index]),
      [
        [1, 1],
        [1, 2],
        [2, 3],
        [2, 4],
      ],
    );
  });

  it("stays untrusted after another restart, even if storage reports no damage", () => {
    const harness = new RaftHarness({ start: { untrusted: true } });
    const { write } = harness.takeEffects();
    const restarted = new RaftHarness({ start: { state: write?.state ?? null } });
    assert.equal(restarted.engine.status.untrusted, true);
    for (let i = 0; i < 200; i++) restarted.tick(25);
    assert.equal(restarted.engine.status.role, "follower");
    const vote = restarted.receive(2n, { type: "vote", lastIndex: 9, lastEpoch: 9, transfer: true }, { epoch: 9 });
    assert.deepEqual(vote.sent[0]?.message, { type: "voteResponse", granted: false });
  });

  it("stays untrusted if the heartbeat that restores trust names a different incarnation", () => {
    const harness = new RaftHarness({ start: { untrusted: true } });
    const heartbeat = {
      type: "heartbeat" as const,
      session: 1,
      round: 1,
      sentAt: 0,
      wantsResponse: true,
      commitIndex: 1,
      commitEpoch: 1,
    };
    harness.receive(2n, { ...heartbeat, toIncarnation: 12345, trusted: true }, { epoch: 2 });
    assert.equal(harness.engine.status.untrusted, true);
  });
});
