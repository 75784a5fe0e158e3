import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { engines } from "./engines.ts";
import { Cluster } from "./testing/cluster.ts";
import { ofType, RaftHarness } from "./testing/raft-harness.ts";

for (const [name, kind] of engines) {
  describe(`a follower read (${name})`, () => {
    function countRoundTrips(voters: bigint[], learners: bigint[] = []): number {
      const cluster = new Cluster(kind, { seed: 1, voters, learners });
      const leader = cluster.elect();
      cluster.run(500);
      const startedAt = cluster.time;
      cluster.read(learners[0] ?? (leader === 1n ? 2n : 1n));
      cluster.runUntil(() => cluster.completedReads.length > 0, 100, "the read");
      return Math.round((cluster.time - startedAt) / (2 * cluster.network.maxDelayMs));
    }

    it("takes one round trip if the follower and the leader form a quorum", () =>
      assert.equal(countRoundTrips([1n, 2n, 3n]), 1));
    it("takes two round trips with four voters", () => assert.equal(countRoundTrips([1n, 2n, 3n, 4n]), 2));
    it("takes two round trips on a learner", () => assert.equal(countRoundTrips([1n, 2n, 3n], [4n]), 2));
  });
}

describe("a read request", () => {
  const senders = { "in another epoch": { epoch: 9 }, untrusted: { untrusted: true }, restarted: { incarnation: 8 } };
  for (const [state, envelope] of Object.entries(senders)) {
    it(`is confirmed with a heartbeat round if the follower that sent it is ${state}`, () => {
      const harness = new RaftHarness();
      harness.electAndCommit();
      const { sent } = harness.receive(2n, { type: "readRequest", token: 1 }, envelope);
      assert.deepEqual(new Set(sent.map(({ message }) => message.type)), new Set(["heartbeat"]));
    });
  }

  it("gets no response from a leader that has not yet committed an entry of its epoch", () => {
    const harness = new RaftHarness();
    harness.becomeLeader();
    harness.ack(2n, 1);
    assert.deepEqual(ofType(harness.receive(2n, { type: "readRequest", token: 1 }).sent, "readResponse"), []);
  });

  it("from a follower does not confirm the leader's own pending reads, which may be newer than the request", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    harness.step({ type: "read", id: 1 });
    const { reads, sent } = harness.receive(2n, { type: "readRequest", token: 1 });
    assert.deepEqual([reads.length, ofType(sent, "readResponse").length], [0, 1]);
  });
});

it("a leader checks for lost entries at most once per interval, regardless of the number of heartbeat responses", () => {
  const harness = new RaftHarness();
  harness.electAndCommit();
  harness.propose();
  const response = { type: "heartbeatResponse", session: 1, round: 0, sentAt: 0, leaseDurationMs: 0 } as const;
  const countProbes = (): number => ofType(harness.receive(2n, response).sent, "append").length;
  assert.deepEqual([countProbes(), countProbes(), countProbes()], [1, 0, 0]);
  harness.tick(100);
  assert.equal(countProbes(), 1);
});
