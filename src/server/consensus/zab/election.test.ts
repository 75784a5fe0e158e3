import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { Cluster } from "../testing/cluster.ts";
import { compareVotes } from "./election.ts";
import { zabKind } from "./kind.ts";
import type { Notification, Vote } from "./messages.ts";
import { type HarnessEffects, ofType, ZabHarness } from "./testing/harness.ts";

const history = (epoch: number, lastEpoch: number, index: number) => ({ epoch, last: { epoch: lastEpoch, index } });
const notifications = (effects: HarnessEffects): readonly [bigint, Notification][] =>
  ofType(effects.sent, "notification").map(({ to, message }) => [to, message]);

describe("vote ordering", () => {
  const smallNat = fc.nat(2);
  const votes: fc.Arbitrary<Vote> = fc
    .tuple(fc.constantFrom(0n, 1n, 2n), smallNat, smallNat, smallNat, smallNat)
    .map(([leader, epoch, lastEpoch, index, priority]) => ({
      leader,
      history: history(epoch, lastEpoch, index),
      priority: leader === 0n ? 0 : priority,
    }));

  it("compares current epoch, then last entry, then priority, then ID", () => {
    const ranking: Vote[] = [
      { leader: 0n, history: history(9, 9, 9), priority: 9 },
      { leader: 3n, history: history(2, 2, 9), priority: 9 },
      { leader: 3n, history: history(3, 1, 2), priority: 9 },
      { leader: 3n, history: history(3, 2, 1), priority: 1 },
      { leader: 3n, history: history(3, 2, 2), priority: 1 },
      { leader: 1n, history: history(3, 2, 2), priority: 2 },
      { leader: 2n, history: history(3, 2, 2), priority: 2 },
    ];
    for (const [i, a] of ranking.entries()) {
      for (const [j, b] of ranking.entries()) assert.equal(Math.sign(compareVotes(a, b)), Math.sign(i - j));
    }
  });

  it("is antisymmetric and transitive, so that all members converge on the same vote", async () => {
    await fc.assert(
      fc.property(votes, votes, votes, (a, b, c) => {
        // Adding 0 turns -0 into 0, which strict equality would otherwise distinguish.
        assert.equal(Math.sign(compareVotes(a, b)), -Math.sign(compareVotes(b, a)) + 0);
        if (compareVotes(a, b) >= 0 && compareVotes(b, c) >= 0) assert.ok(compareVotes(a, c) >= 0);
      }),
    );
  });
});

describe("a looking member", () => {
  it("votes for itself first, then switches to a better vote and broadcasts it", () => {
    const harness = new ZabHarness({ epochs: [1] });
    const initialVotes = notifications(harness.startElection());
    assert.deepEqual(
      initialVotes.map(([to, { vote }]) => [to, vote.leader]),
      [
        [2n, 1n],
        [3n, 1n],
      ],
    );
    const updatedVotes = notifications(harness.vote(2n, 3n, history(1, 1, 2)));
    assert.deepEqual(
      updatedVotes.map(([to, { vote }]) => [to, vote.leader]),
      [
        [2n, 3n],
        [3n, 3n],
      ],
    );
    assert.equal(notifications(harness.vote(2n, 3n, history(1, 1, 2))).length, 0, "an unchanged vote is not resent");
  });

  it("rejects a candidate with a shorter log and replies with its own vote", () => {
    const harness = new ZabHarness({ epochs: [1, 1] });
    harness.startElection();
    assert.deepEqual(
      notifications(harness.vote(3n, 3n, history(1, 1, 2))).map(([to, { vote }]) => [to, vote.leader]),
      [[3n, 1n]],
    );
  });

  it("counts only votes of the current round, and each voter once", () => {
    const harness = new ZabHarness({ voters: [1n, 2n, 3n, 4n, 5n] });
    const ownHistory = harness.history;
    harness.startElection();
    harness.vote(2n, 1n, ownHistory);
    harness.vote(2n, 1n, ownHistory);
    harness.vote(3n, 1n, ownHistory, 0);
    assert.equal(harness.engine.status.role, "preCandidate");
    harness.vote(3n, 1n, ownHistory);
    assert.equal(harness.engine.status.role, "candidate");
  });

  it("adopts a peer's later election round, and replies with its own round to a peer that is in an earlier round", () => {
    const harness = new ZabHarness();
    harness.startElection();
    const [laterRoundReply] = notifications(harness.vote(2n, 2n, history(1, 1, 1), 7));
    assert.deepEqual([laterRoundReply?.[1].round, laterRoundReply?.[1].vote.leader], [7, 2n]);
    const [earlierRoundReply] = notifications(harness.vote(3n, 3n, history(1, 1, 1), 6));
    assert.deepEqual([earlierRoundReply?.[0], earlierRoundReply?.[1].round], [3n, 7]);
  });

  it("can still be elected after a peer sends the maximum round number", () => {
    const harness = new ZabHarness();
    harness.startElection();
    harness.vote(2n, 2n, harness.history, Number.MAX_SAFE_INTEGER);
    for (let i = 0; i < 20; i++) harness.tick(200);
    assert.equal(harness.engine.status.role, "preCandidate");
    harness.vote(2n, 1n, harness.history, Number.MAX_SAFE_INTEGER);
    assert.equal(harness.engine.status.role, "candidate");
  });

  it("does not vote for a member whose link is broken", () => {
    const harness = new ZabHarness();
    harness.startElection();
    harness.step({ type: "linkLost", peer: 3n });
    assert.equal(notifications(harness.vote(2n, 3n, history(1, 1, 5)))[0]?.[1].vote.leader, undefined);
    harness.step({ type: "linkUp", peer: 3n });
    assert.equal(notifications(harness.vote(2n, 3n, history(1, 1, 5)))[0]?.[1].vote.leader, 3n);
  });

  it("sends FOLLOWERINFO to a leader that a peer reports", () => {
    const harness = new ZabHarness();
    harness.startElection();
    const vote = { leader: 3n, history: history(4, 4, 9), priority: 0 };
    const { sent } = harness.receive(2n, { type: "notification", round: 9, vote, hasLeader: true }, { epoch: 4 });
    assert.deepEqual(
      ofType(sent, "followerInfo").map(({ to, message }) => [to, message.rejected]),
      [[3n, false]],
    );
  });
});

describe("a member that has a leader", () => {
  it("replies to a looking peer with its leader and remains a follower", () => {
    const harness = new ZabHarness();
    harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
    const response = notifications(harness.vote(3n, 3n, history(1, 1, 9)));
    assert.deepEqual(
      response.map(([to, { hasLeader, vote }]) => [to, hasLeader, vote.leader]),
      [[3n, true, 2n]],
    );
    assert.equal(harness.engine.status.role, "follower");
  });

  it("starts an election immediately if the leader's link breaks or the leader starts looking", () => {
    for (const input of ["linkLost", "leaderLooking"] as const) {
      const harness = new ZabHarness();
      harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
      if (input === "linkLost") harness.step({ type: "linkLost", peer: 2n });
      else harness.vote(2n, 2n, history(2, 1, 1), 3, { epoch: 2 });
      assert.equal(harness.engine.status.role, "preCandidate", input);
    }
  });

  it("ignores a notification that its leader sent in an earlier epoch", () => {
    const harness = new ZabHarness();
    harness.receiveLeaderInfo(2n, 2, { isEstablishedLeader: true });
    harness.vote(2n, 2n, history(1, 1, 1), 3, { epoch: 1 });
    assert.equal(harness.engine.status.leader, 2n);
  });
});

describe("a member that cannot become leader", () => {
  it("votes for other members while its disk is stalled", () => {
    const harness = new ZabHarness({ options: { diskStallMs: 100 } });
    harness.receiveLeaderInfo(2n, 2);
    for (let i = 0; i < 5; i++) harness.tick(100);
    assert.equal(harness.engine.status.diskStalled, true);
    const effects = harness.startElection();
    assert.equal(notifications(effects)[0]?.[1].vote.leader, 0n);
    assert.equal(notifications(harness.vote(3n, 3n, history(1, 1, 1), 1))[0]?.[1].vote.leader, 3n);
  });

  it("as a learner, echoes a peer's vote only if the candidate is up to date", () => {
    const harness = new ZabHarness({ voters: [2n, 3n], learners: [1n] });
    assert.deepEqual(
      notifications(harness.vote(2n, 3n, history(1, 1, 1), 4)).map(([to, { round, vote }]) => [to, round, vote.leader]),
      [[2n, 4, 3n]],
    );
    assert.equal(notifications(harness.vote(2n, 3n, history(0, 0, 0), 4)).length, 0);
    assert.equal(harness.engine.status.role, "follower");
  });

  it("sends no votes while it is untrusted", () => {
    const harness = new ZabHarness({ start: { untrusted: true } });
    assert.equal(notifications(harness.vote(2n, 2n, history(1, 1, 1))).length, 0);
    for (let i = 0; i < 100; i++) assert.equal(notifications(harness.tick(50)).length, 0);
  });
});

describe("a cluster", () => {
  it("replaces a killed leader within 40 ms, with links and disks of 1 ms", () => {
    const cluster = new Cluster(zabKind, { seed: 3, voters: [1n, 2n, 3n, 4n, 5n], reportLinks: true });
    const leader = cluster.elect();
    cluster.run(500);
    const { time } = cluster;
    cluster.crash(leader);
    cluster.elect();
    assert.ok(cluster.time - time < 40, `${cluster.time - time} ms with links of 1 ms and disks of 1 ms`);
  });

  it("is eventually led by the member with the highest priority", () => {
    const priority = (id: bigint): number => (id === 2n ? 5 : 0);
    const cluster = new Cluster(zabKind, {
      seed: 4,
      voters: [1n, 2n, 3n],
      perMember: (id) => ({ priority: priority(id) }),
    });
    cluster.runUntil(() => cluster.leader === 2n, 10_000, "the preferred member leads");
  });

  it("keeps its leader when a partitioned member rejoins", () => {
    const cluster = new Cluster(zabKind, { seed: 5, voters: [1n, 2n, 3n] });
    const leader = cluster.elect();
    const partitioned = leader === 1n ? 2n : 1n;
    cluster.isolate(partitioned);
    cluster.run(20_000);
    const { epoch } = cluster.engine(leader).status;
    cluster.heal();
    cluster.run(2_000);
    assert.deepEqual([cluster.leader, cluster.engine(partitioned).status.epoch], [leader, epoch]);
    assert.equal(cluster.engine(partitioned).status.leader, leader);
  });
});
