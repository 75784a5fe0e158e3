/** Tests, for every engine, how far a learner must have caught up to be promoted. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { engines } from "./engines.ts";
import { Cluster } from "./testing/cluster.ts";

const MESSAGE_BYTES = 1_000;

describe("a learner that keeps up with writes larger than a message", () => {
  for (const [name, kind] of engines) {
    it(`can be promoted while one write is in flight, but not while it lags by more than maxInflightBytes (${name})`, () => {
      const cluster = new Cluster(kind, {
        seed: 1,
        voters: [1n, 2n, 3n],
        learners: [4n],
        engine: { maxMessageBytes: MESSAGE_BYTES, maxInflightBytes: 4 * MESSAGE_BYTES },
      });
      const promote = { set: [{ id: 4n, role: "voter" as const }], remove: [] };
      const leader = cluster.elect();
      cluster.run(500);
      const write = (): number => cluster.propose(leader, new Uint8Array(2 * MESSAGE_BYTES));
      for (let count = 0; count < 3; count++) write();
      cluster.reconfigure(leader, promote);
      assert.deepEqual(
        cluster.refusals.map(({ reason }) => reason),
        ["learner not ready"],
      );
      cluster.run(500);
      write();
      cluster.reconfigure(leader, promote);
      cluster.run(500);
      assert.equal(cluster.refusals.length, 1);
      assert.deepEqual(cluster.engine(4n).status.membership.voters, [1n, 2n, 3n, 4n]);
    });
  }
});
