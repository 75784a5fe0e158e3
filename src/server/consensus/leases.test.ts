/** Tests the safety of leader leases in every engine. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { engines } from "./engines.ts";
import { Cluster } from "./testing/cluster.ts";

describe("a leader whose peers have longer election timeouts and make longer lease promises", () => {
  for (const [name, kind] of engines) {
    it(`does not serve a stale read when its clock runs slow (${name})`, () => {
      // A clock that is 5% slow stays within the configured drift allowance of 100 ms per second. Over a peer's 5 s
      // promise, however, it loses 250 ms, which is more than `clockDriftMs`.
      const cluster = new Cluster(kind, {
        seed: 3,
        voters: [1n, 2n, 3n],
        reportLinks: true,
        engine: { leaseReads: true, clockDriftMs: 100 },
        perMember: (id) => (id === 1n ? { priority: 1 } : { electionTimeoutMs: 5_000 }),
      });
      cluster.runUntil(
        () => cluster.leader === 1n && cluster.engine(1n).status.settled,
        60_000,
        "member 1 is the leader",
      );
      cluster.member(1n).setRate(0.95, cluster.time);
      cluster.run(500);
      cluster.pause(1n);
      cluster.isolate(1n);
      for (const id of [2n, 3n]) cluster.feed(id, { type: "linkLost", peer: 1n });
      cluster.runUntil(() => cluster.leader !== 1n && cluster.leader !== 0n, 10_000, "a new leader");
      const call = cluster.propose(cluster.elect(), new Uint8Array([7]));
      cluster.runUntil(() => cluster.isCommitted(call), 1_000, "a commit unknown to member 1");
      // Member 1 resumes and handles this read before any message that it missed. Serving it would return stale data.
      cluster.member(1n).paused = false;
      cluster.read(1n);
      assert.deepEqual(cluster.completedReads, []);
    });
  }
});
