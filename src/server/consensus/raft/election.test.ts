import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { command, ofType, RaftHarness } from "../testing/raft-harness.ts";
import { raftProtocol } from "../testing/raft-protocol.ts";

const cluster = (options: Partial<ClusterOptions> = {}): Cluster =>
  new Cluster(raftProtocol, { seed: 5, voters: [1n, 2n, 3n], ...options });

const voteRequest = (lastIndex = 9, lastEpoch = 9, transfer = false) => ({
  type: "vote" as const,
  lastIndex,
  lastEpoch,
  transfer,
});

describe("votes", () => {
  it("a candidate's own vote counts only when it is durable", () => {
    const harness = new RaftHarness({ voters: [1n, 2n] });
    harness.campaign([2n]);
    harness.receive(2n, { type: "voteResponse", granted: true });
    assert.equal(harness.engine.status.role, "candidate");
    harness.sync();
    assert.equal(harness.engine.status.role, "leader");
  });

  it("rejects a candidate with a shorter log, and grants the vote to one with an equally long log", () => {
    const harness = new RaftHarness({ epochs: [2, 2] });
    const refused = harness.receive(2n, voteRequest(2, 2), { epoch: 5 });
    assert.deepEqual(refused.sent[0]?.message, { type: "voteResponse", granted: false });
    assert.equal(harness.engine.status.epoch, 5);
    assert.deepEqual(harness.receive(3n, voteRequest(3, 2), { epoch: 5 }).sent[0]?.message, {
      type: "voteResponse",
      granted: true,
    });
  });
});

describe("pre-votes", () => {
  // Swarm seed 2246: a high-priority candidate with a stale log campaigned repeatedly, always ahead of the member that
  // could win.
  it("are rejected while the disk is stalled, because the vote could not be persisted", () => {
    const harness = new RaftHarness();
    const requestPreVote = () => harness.receive(3n, { ...voteRequest(), type: "preVote" }, { epoch: 2 });
    const granted = () => ofType(requestPreVote().sent, "preVoteResponse")[0]?.message.granted;
    harness.append(2n, 2, { index: 1, epoch: 1 }, [command(2, 2)]);
    for (let i = 0; i < 6; i++) harness.tick(500);
    assert.equal(harness.engine.status.diskStalled, true);
    assert.equal(granted(), false);
    harness.sync();
    harness.tick(25);
    assert.deepEqual([harness.engine.status.diskStalled, granted()], [false, true]);
  });
});

describe("elections", () => {
  it("a single voter campaigns immediately, leads once its vote is durable, and commits its no-op once that is durable", () => {
    const harness = new RaftHarness({ voters: [1n] });
    assert.equal(harness.tick(1).sent.length, 0);
    assert.equal(harness.engine.status.role, "candidate");
    harness.sync();
    assert.deepEqual([harness.engine.status.role, harness.engine.status.settled], ["leader", false]);
    harness.sync();
    assert.equal(harness.engine.status.settled, true);
  });

  it("five voters that start at the same time elect a leader within 6 s", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const c = cluster({ seed, voters: [1n, 2n, 3n, 4n, 5n] });
      c.elect(6000);
    }
  });

  it("a follower that resumes after a long pause does not depose the leader", () => {
    const c = cluster();
    const leader = c.elect();
    c.run(500);
    const { epoch } = c.engine(leader).status;
    const paused = leader === 3n ? 2n : 3n;
    c.pause(paused);
    c.run(5000);
    c.resume(paused);
    c.run(500);
    assert.deepEqual(
      [c.leader, c.engine(paused).status.role, c.engine(leader).status.epoch],
      [leader, "follower", epoch],
    );
  });
});

describe("late ticks", () => {
  it("a leader skips the quorum check on the first tick after a pause, and steps down on the next if no peer has responded", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    harness.tick(5000);
    assert.equal(harness.engine.status.role, "leader");
    harness.tick(25);
    assert.equal(harness.engine.status.role, "follower");
  });

  it("an election starts even if every tick is late", () => {
    const harness = new RaftHarness();
    harness.tick(900);
    harness.tick(900);
    harness.tick(900);
    harness.tick(900);
    assert.equal(harness.engine.status.role, "preCandidate");
  });
});

describe("link loss", () => {
  it("losing the link to the leader starts an election without waiting for the timeout", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const c = cluster({ seed, reportLinks: true });
      const leader = c.elect();
      c.run(300);
      const before = c.time;
      c.crash(leader);
      c.elect(400);
      assert.ok(c.time - before < 100, `seed ${seed}: ${c.time - before} ms`);
    }
  });

  it("a link loss on a single follower does not depose the leader", () => {
    const c = cluster();
    const leader = c.elect();
    c.run(300);
    const { epoch } = c.engine(leader).status;
    const follower = leader === 3n ? 2n : 3n;
    for (let i = 0; i < 20; i++) {
      c.feed(follower, { type: "linkLost", peer: leader });
      c.run(50);
    }
    c.run(150);
    assert.deepEqual([c.leader, c.engine(leader).status.epoch], [leader, epoch]);
    assert.equal(c.engine(follower).status.leader, leader);
  });

  it("a follower cancels its early election only after two messages from the leader, because the first may have been sent before a crash", () => {
    const harness = new RaftHarness();
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    harness.step({ type: "linkLost", peer: 2n });
    const granted = harness.receive(3n, { ...voteRequest(), type: "preVote" }, { epoch: 2 });
    assert.equal(ofType(granted.sent, "preVoteResponse")[0]?.message.granted, true);
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    const refused = harness.receive(3n, { ...voteRequest(), type: "preVote" }, { epoch: 2 });
    assert.equal(ofType(refused.sent, "preVoteResponse")[0]?.message.granted, false);
    // The first message only postpones the early election, to two heartbeat intervals (200 ms) after its arrival.
    assert.equal(harness.tick(1).wakeAt, harness.now - 1 + 200);
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    assert.equal(harness.tick(1).wakeAt, null);
  });

  it("requests a wake-up for each early election, and stops after three attempts", () => {
    const harness = new RaftHarness();
    harness.append(2n, 2, { index: 1, epoch: 1 }, []);
    let { wakeAt } = harness.step({ type: "linkLost", peer: 2n });
    assert.ok(wakeAt !== null && wakeAt > harness.now && wakeAt < harness.now + 30);
    let attempts = 0;
    while (wakeAt !== null) {
      const effects = harness.tick(Math.max(0, wakeAt - harness.now));
      if (ofType(effects.sent, "preVote").length > 0) attempts++;
      wakeAt = effects.wakeAt;
    }
    assert.equal(attempts, 3);
    harness.step({ type: "linkLost", peer: 2n });
    assert.equal(harness.takeEffects().wakeAt, null);
  });
});

describe("priorities", () => {
  const clusterWithPriorities = (priorities: Record<string, number>) =>
    cluster({ seed: 3, perMember: (id) => ({ priority: priorities[String(id)] ?? 0 }) });

  it("move leadership to the highest-priority member once it has caught up, and again after it restarts", () => {
    const c = clusterWithPriorities({ 3: 5 });
    c.elect();
    c.runUntil(() => c.leader === 3n && c.engine(3n).status.settled, 20_000, "leadership at member 3");
    c.crash(3n);
    c.run(5000);
    assert.ok(c.leader === 1n || c.leader === 2n);
    c.start(3n);
    c.runUntil(() => c.leader === 3n && c.engine(3n).status.settled, 30_000, "leadership back at member 3");
    const { epoch } = c.engine(3n).status;
    c.run(60_000);
    assert.deepEqual([c.leader, c.engine(3n).status.epoch], [3n, epoch], "leadership stays at member 3");
  });

  it("do not move leadership to a partitioned member", () => {
    const c = clusterWithPriorities({ 3: 5 });
    c.cutBetween(3n, 1n);
    c.cutBetween(3n, 2n);
    c.elect();
    c.run(30_000);
    assert.notEqual(c.leader, 3n);
  });
});
