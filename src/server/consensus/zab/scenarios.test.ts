/**
 * Failure scenarios for Zab, some of them known from other implementations. Titles cite the source where there is one
 * (see scenarios/failures.md). The tests that run a whole cluster also check the safety properties.
 */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../../environment.ts";
import { EntryKind } from "../engine.ts";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { decodeHardState } from "./hard-state.ts";
import { zabKind, zabKindWithLimits } from "./kind.ts";
import { command, ofType, ZabHarness } from "./testing/harness.ts";

const threeVoters: readonly MemberId[] = [1n, 2n, 3n];
const createCluster = (options: Partial<ClusterOptions> = {}): Cluster =>
  new Cluster(zabKind, { seed: 11, voters: threeVoters, reportLinks: true, ...options });
const proposeValues = (cluster: Cluster, id: MemberId, ...values: readonly number[]): number[] =>
  values.map((value) => cluster.propose(id, new Uint8Array([value])));
const membersExcept = (ids: readonly MemberId[], ...excluded: readonly MemberId[]): MemberId[] =>
  ids.filter((id) => !excluded.includes(id));
const logOf = (cluster: Cluster, id: MemberId): string[] => {
  const { engine } = cluster.member(id);
  const { firstIndex, lastIndex } = cluster.engine(id).status;
  const zxids: string[] = [];
  for (let index = firstIndex; index <= lastIndex; index++) zxids.push(`${engine?.entryAt(index)?.epoch}/${index}`);
  return zxids;
};
/** Runs the cluster until the members converge, and asserts that their logs are equal. */
const assertConverges = (cluster: Cluster, ids: readonly MemberId[] = threeVoters): void => {
  cluster.run(200);
  cluster.runUntil(() => cluster.haveConverged(ids), 10_000, "all members have applied the committed entries");
  const [first = "", ...rest] = ids.map((id) => logOf(cluster, id).join(" "));
  for (const log of rest) assert.equal(log, first);
};

describe("write ordering", () => {
  it("acknowledges NEWLEADER only after the history is durable [ZOOKEEPER-3911, -4646, -4685]", () => {
    const harness = new ZabHarness();
    harness.receiveLeaderInfo(2n, 2);
    harness.sync();
    const history = [command(1, 2), command(1, 3)];
    const first = harness.receivePropose(2n, 2, { counter: 0, prevIndex: 1, prevEpoch: 1, entries: history });
    const last = harness.receivePropose(2n, 2, { counter: 1, prevIndex: 3, prevEpoch: 1, newLeader: true });
    const [adopted] = ofType(last.sent, "ack");
    assert.deepEqual([adopted?.message.adopted, adopted?.requiredWrite], [true, last.write?.number]);
    assert.ok((first.write?.number ?? 9) < (last.write?.number ?? 0), "the history was written first");
  });

  it("keeps the old current epoch until NEWLEADER, even across a crash during synchronisation [ZOOKEEPER-4643]", () => {
    const harness = new ZabHarness({ epochs: [1, 1] });
    harness.receiveLeaderInfo(2n, 3);
    const { write } = harness.receivePropose(2n, 3, {
      counter: 0,
      prevIndex: 1,
      prevEpoch: 1,
      entries: [command(2, 2)],
    });
    assert.deepEqual([write?.truncateFrom, write?.state], [2, null]);
    const { currentEpoch, acceptedEpoch } = decodeHardState(harness.state);
    assert.deepEqual([currentEpoch, acceptedEpoch], [1, 3]);
    // After the restart it votes with its old current epoch, so any member that adopted epoch 2 ranks higher.
    const restarted = new ZabHarness({ start: { state: harness.state, entries: harness.disk } });
    restarted.take();
    const [vote] = ofType(restarted.startElection().sent, "notification");
    assert.deepEqual(vote?.message.vote.history, { epoch: 1, last: { epoch: 2, index: 2 } });
  });

  it("converges when disks are slow and members crash during synchronisation", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const cluster = createCluster({ seed });
      const leader = cluster.elect();
      proposeValues(cluster, leader, 1, 2, 3);
      for (const id of threeVoters) cluster.member(id).diskDelayMs = 5 + (seed % 7);
      cluster.crash(leader, "keepRandomPrefix");
      cluster.run(1 + (seed % 29));
      const follower = membersExcept(threeVoters, leader)[seed % 2] ?? 1n;
      cluster.crash(follower, "keepRandomPrefix");
      cluster.start(leader);
      cluster.start(follower);
      proposeValues(cluster, cluster.elect(), 4);
      assertConverges(cluster);
    }
  });
});

describe("issues found by ZooKeeper's TLA+ specification project", () => {
  it("issue 1: a follower that joins during writes misses none of them", () => {
    const cluster = createCluster({ joiners: [4n] });
    const leader = cluster.elect();
    cluster.reconfigure(leader, { set: [{ id: 4n, role: "voter" }], remove: [] });
    for (let i = 0; i < 60; i++) {
      proposeValues(cluster, leader, i);
      cluster.run(0.7);
    }
    assertConverges(cluster, [...threeVoters, 4n]);
  });

  it("issue 2: duplicate proposals have no effect", () => {
    const cluster = createCluster();
    cluster.network.duplicateRate = 1;
    const calls = proposeValues(cluster, cluster.elect(), 1, 2, 3);
    cluster.run(200);
    for (const call of calls) assert.ok(cluster.isCommitted(call));
    assertConverges(cluster);
  });

  it("issue 3: a follower that adopts the epoch late receives the latest commit index", () => {
    const harness = new ZabHarness();
    harness.electAndCommit([2n]);
    harness.receiveAckEpoch(3n, { epoch: 1, last: { epoch: 1, index: 1 } }, { countsTowardQuorum: false });
    harness.propose();
    harness.sync();
    harness.ack(2n, 3);
    const [upToDatePing] = ofType(harness.ack(3n, 2).sent, "ping");
    assert.equal(upToDatePing?.message.commitIndex, 3);
  });
});

describe("a follower that is ahead", () => {
  /** Makes the leader append entries that it cannot replicate, crashes it, and returns its ID. */
  function crashWithUnreplicatedEntries(cluster: Cluster): MemberId {
    const leader = cluster.elect();
    cluster.run(300);
    cluster.isolate(leader);
    proposeValues(cluster, leader, 7, 8, 9);
    cluster.run(10);
    cluster.crash(leader);
    cluster.heal();
    return leader;
  }

  it("has its unreplicated entries truncated after the other members elect a leader", () => {
    const cluster = createCluster();
    const oldLeader = crashWithUnreplicatedEntries(cluster);
    const leader = cluster.elect();
    assert.notEqual(leader, oldLeader);
    const oldLogLength = cluster.member(oldLeader).disk.entries.length;
    cluster.start(oldLeader);
    assertConverges(cluster);
    assert.ok(cluster.engine(oldLeader).status.lastIndex < oldLogLength + 1, "the unreplicated entries are truncated");
  });

  it("converges after its log diverged across several epochs [testCrossEpochTrunc, testNewEpochZxid]", () => {
    const cluster = createCluster({ seed: 12 });
    const first = crashWithUnreplicatedEntries(cluster);
    const second = cluster.elect();
    cluster.run(300);
    // The second leader also gets an unreplicated entry. The third member then forms a quorum with the first leader.
    cluster.isolate(second);
    proposeValues(cluster, second, 5);
    cluster.run(10);
    cluster.crash(second);
    cluster.heal();
    const valuesOnDisk = (id: MemberId): number[] =>
      cluster.member(id).disk.entries.flatMap(({ kind, data }) => (kind === EntryKind.command ? [...data] : []));
    assert.deepEqual([valuesOnDisk(first), valuesOnDisk(second)], [[7, 8, 9], [5]], "both logs have diverged");
    cluster.start(first);
    const third = cluster.elect();
    const [call = 0] = proposeValues(cluster, third, 6);
    cluster.start(second);
    assertConverges(cluster);
    assert.ok(cluster.isCommitted(call));
    for (const id of threeVoters) assert.deepEqual(valuesOnDisk(id), [6], `${id} has no unreplicated entry left`);
  });

  it("wins the election if it is in the quorum, and commits the entries that only it had", () => {
    const cluster = createCluster();
    const oldLeader = crashWithUnreplicatedEntries(cluster);
    const [followerA = 0n, followerB = 0n] = membersExcept(threeVoters, oldLeader);
    cluster.crash(followerA);
    cluster.crash(followerB);
    cluster.start(oldLeader);
    cluster.start(followerA);
    const before = cluster.engine(oldLeader).status.lastIndex;
    assert.equal(cluster.elect(), oldLeader);
    cluster.start(followerB);
    assertConverges(cluster);
    assert.ok(cluster.committed >= before);
  });
});

describe("sessions", () => {
  it("a lost proposal is repaired without an election [ZOOKEEPER-4925: a hole in the log was propagated]", () => {
    const cluster = createCluster();
    const leader = cluster.elect();
    const [follower = 0n] = membersExcept(threeVoters, leader);
    const { epoch } = cluster.engine(leader).status;
    let lost = 0;
    cluster.network.filter = (from, to, { type }) => {
      if (from !== leader || to !== follower || type !== "propose" || lost > 0) return true;
      lost++;
      return false;
    };
    for (let i = 0; i < 20; i++) {
      proposeValues(cluster, leader, i);
      cluster.run(3);
    }
    assert.equal(lost, 1);
    assertConverges(cluster);
    assert.deepEqual([cluster.leader, cluster.engine(leader).status.epoch], [leader, epoch]);
  });

  it("heartbeats detect and repair the loss of a stream's last message", () => {
    const cluster = createCluster();
    const leader = cluster.elect();
    const [follower = 0n] = membersExcept(threeVoters, leader);
    cluster.network.filter = (_from, to, { type }) => to !== follower || type !== "propose";
    proposeValues(cluster, leader, 1);
    cluster.run(20);
    cluster.network.filter = () => true;
    cluster.run(350);
    assert.equal(cluster.engine(follower).status.commit, cluster.committed);
  });

  it("a member that is removed and added again does not treat the new session as outdated", () => {
    const cluster = createCluster();
    const leader = cluster.elect();
    const [follower = 0n] = membersExcept(threeVoters, leader);
    // Restart the follower a few times to raise its session number.
    for (let i = 0; i < 3; i++) {
      cluster.restart(follower);
      cluster.run(300);
    }
    cluster.reconfigure(leader, { set: [], remove: [follower] });
    cluster.run(6_000);
    cluster.reconfigure(leader, { set: [{ id: follower, role: "voter" }], remove: [] });
    proposeValues(cluster, leader, 1, 2);
    assertConverges(cluster);
  });

  it("a member that lost acknowledged entries is untrusted until it has recovered them [ZOOKEEPER-4882]", () => {
    const cluster = createCluster({ checkDurable: false });
    const leader = cluster.elect();
    const [damaged = 0n] = membersExcept(threeVoters, leader);
    proposeValues(cluster, leader, 1, 2, 3);
    assertConverges(cluster);
    cluster.crash(damaged);
    const { disk } = cluster.member(damaged);
    disk.entries.splice(disk.entries.length - 2);
    disk.untrusted = true;
    cluster.properties.recordDataLoss(damaged);
    cluster.start(damaged);
    assert.equal(cluster.engine(damaged).status.untrusted, true);
    cluster.runUntil(() => !cluster.engine(damaged).status.untrusted, 5_000, "the damaged member is trusted again");
    assertConverges(cluster);
  });
});

describe("epochs", () => {
  it("when the zxid counter is exhausted, the same leader starts the next epoch and loses no entries [ZOOKEEPER-1277]", () => {
    const cluster = new Cluster(zabKindWithLimits({ entriesPerEpoch: 5 }), {
      seed: 13,
      voters: threeVoters,
      reportLinks: true,
    });
    const leader = cluster.elect();
    const { epoch } = cluster.engine(leader).status;
    const calls: number[] = [];
    for (let i = 0; i < 20; i++) {
      const currentLeader = cluster.elect();
      calls.push(...proposeValues(cluster, currentLeader, i));
      cluster.run(20);
    }
    cluster.elect();
    const accepted = calls.filter((call) => cluster.proposals.get(call) !== null);
    assert.ok(accepted.length >= 15 && accepted.every((call) => cluster.isCommitted(call)));
    assert.equal(cluster.leader, leader);
    assert.ok(cluster.engine(leader).status.epoch >= epoch + 3);
    assertConverges(cluster);
    const counts = new Map<string, number>();
    for (const zxid of logOf(cluster, leader)) {
      const [entryEpoch = ""] = zxid.split("/");
      counts.set(entryEpoch, (counts.get(entryEpoch) ?? 0) + 1);
    }
    assert.ok([...counts.values()].every((count) => count <= 5));
  });

  it("a deposed leader that resumes after a pause commits nothing and does not disrupt the new leader", () => {
    const cluster = createCluster();
    const oldLeader = cluster.elect();
    cluster.run(300);
    cluster.pause(oldLeader);
    for (const id of membersExcept(threeVoters, oldLeader)) cluster.feed(id, { type: "linkLost", peer: oldLeader });
    cluster.runUntil(() => cluster.leader !== oldLeader, 5_000, "another member leads");
    const newLeader = cluster.elect();
    const [call = 0] = proposeValues(cluster, newLeader, 1);
    cluster.run(100);
    const before = cluster.committed;
    cluster.resume(oldLeader);
    const [stale = 0] = proposeValues(cluster, oldLeader, 2);
    cluster.run(1_000);
    assert.deepEqual([cluster.isCommitted(call), cluster.isCommitted(stale)], [true, false]);
    assert.deepEqual([cluster.leader, cluster.committed], [newLeader, before]);
    assertConverges(cluster);
  });

  it("a member that accepted a higher epoch, in which no leader was established, rejoins the cluster in an even higher epoch", () => {
    const cluster = createCluster();
    const leader = cluster.elect();
    const [stuck = 0n] = membersExcept(threeVoters, leader);
    cluster.crash(stuck);
    const state = decodeHardState(cluster.member(stuck).disk.state ?? new Uint8Array(0));
    const harness = new ZabHarness({ state: { ...state, acceptedEpoch: 40, acceptedFrom: 3n } });
    harness.receiveLeaderInfo(2n, 41);
    cluster.member(stuck).disk.state = harness.state;
    cluster.properties.recordDataLoss(stuck);
    cluster.start(stuck);
    cluster.runUntil(
      () => (cluster.member(stuck).engine?.status.leader ?? 0n) !== 0n,
      10_000,
      "the restarted member has a leader",
    );
    assert.ok(cluster.engine(stuck).status.epoch > 41);
    assertConverges(cluster);
  });

  it("a prospective leader refuses another candidate for the same epoch, and follows it once it is the established leader", () => {
    const harness = new ZabHarness();
    harness.prepareEpoch([2n]);
    const { epoch } = harness.engine.status;
    assert.equal(ofType(harness.receiveLeaderInfo(3n, epoch).sent, "ackEpoch").length, 0);
    assert.equal(harness.engine.status.role, "candidate");
    const [ack] = ofType(harness.receiveLeaderInfo(3n, epoch, { isEstablishedLeader: true }).sent, "ackEpoch");
    assert.equal(ack?.message.countsTowardQuorum, false);
    assert.deepEqual([harness.engine.status.role, harness.engine.status.leader], ["follower", 3n]);
  });
});

describe("elections", () => {
  it("repeated leader crashes among members with equal logs each lead to a new leader, and each epoch adds one log entry", () => {
    const cluster = createCluster();
    for (let i = 0; i < 6; i++) {
      const leader = cluster.elect();
      cluster.crash(leader);
      cluster.elect();
      cluster.start(leader);
      cluster.run(500);
    }
    assertConverges(cluster);
    const epochs = logOf(cluster, 1n).map((zxid) => zxid.split("/")[0]);
    assert.equal(new Set(epochs).size, epochs.length);
  });

  it("a leader in a minority partition steps down, and its uncommitted entry is overwritten", () => {
    const ids = [1n, 2n, 3n, 4n, 5n];
    const cluster = createCluster({ voters: ids, reportLinks: false });
    const oldLeader = cluster.elect();
    cluster.run(500);
    const minority = [oldLeader, membersExcept(ids, oldLeader)[0] ?? 0n];
    for (const a of minority) for (const b of membersExcept(ids, ...minority)) cluster.cutBetween(a, b);
    const [lost = 0] = proposeValues(cluster, oldLeader, 9);
    cluster.run(5_000);
    assert.notEqual(cluster.engine(oldLeader).status.role, "leader");
    const newLeader = cluster.leader;
    assert.ok(!minority.includes(newLeader));
    const [committed = 0] = proposeValues(cluster, newLeader, 1);
    cluster.run(100);
    cluster.heal();
    assertConverges(cluster, ids);
    assert.deepEqual([cluster.isCommitted(committed), cluster.isCommitted(lost)], [true, false]);
  });

  it("a member with the best vote that can send but not receive does not block the election", () => {
    const cluster = createCluster({ reportLinks: false });
    const leader = cluster.elect();
    const [best = 0n] = membersExcept(threeVoters, leader).toReversed();
    cluster.crash(leader);
    // The member sends votes for itself but receives no messages.
    for (const id of threeVoters) if (id !== best) cluster.network.cutOneWay(id, best);
    cluster.start(leader);
    cluster.runUntil(() => cluster.leader !== 0n && cluster.leader !== best, 30_000, "others elect a leader");
  });

  it("the only member that can reach a quorum wins, even if the others have better votes", () => {
    const ids = [1n, 2n, 3n, 4n, 5n];
    const cluster = createCluster({ voters: ids, reportLinks: false });
    cluster.elect();
    cluster.run(500);
    for (const a of ids) for (const b of ids) if (a > b && b > 1n) cluster.cutBetween(a, b);
    cluster.runUntil(() => cluster.leader === 1n && cluster.engine(1n).status.settled, 15_000, "member 1 leads");
  });

  it("a leader that can send but not receive is replaced [Howard and Abraham 2020]", () => {
    const cluster = createCluster({ reportLinks: false });
    const leader = cluster.elect();
    cluster.run(500);
    for (const id of membersExcept(threeVoters, leader)) cluster.network.cutOneWay(id, leader);
    cluster.runUntil(() => cluster.leader !== leader && cluster.leader !== 0n, 20_000, "another member leads");
  });

  it("a leader is replaced if its only incoming messages are election notifications from a member that cannot hear it", () => {
    const cluster = createCluster({ reportLinks: false });
    const leader = cluster.elect();
    cluster.run(500);
    const [cannotSend = 0n, cannotReceive = 0n] = membersExcept(threeVoters, leader);
    cluster.network.cutOneWay(leader, cannotReceive);
    cluster.run(3_000);
    assert.equal(cluster.engine(cannotReceive).status.role, "preCandidate");
    cluster.network.cutOneWay(cannotSend, leader);
    cluster.runUntil(() => cluster.leader !== leader && cluster.leader !== 0n, 20_000, "another member leads");
  });

  it("a leader that removes itself is replaced, and does not disrupt the cluster after a restart", () => {
    const cluster = createCluster();
    const oldLeader = cluster.elect();
    cluster.reconfigure(oldLeader, { set: [], remove: [oldLeader] });
    const rest = membersExcept(threeVoters, oldLeader);
    cluster.runUntil(() => rest.includes(cluster.leader), 5_000, "one of the others leads");
    const newLeader = cluster.elect();
    const { epoch } = cluster.engine(newLeader).status;
    assert.deepEqual(cluster.engine(newLeader).status.membership.voters, rest);
    cluster.restart(oldLeader);
    cluster.run(10_000);
    assert.deepEqual([cluster.leader, cluster.engine(newLeader).status.epoch], [newLeader, epoch]);
    proposeValues(cluster, newLeader, 1);
    assertConverges(cluster, rest);
  });
});
