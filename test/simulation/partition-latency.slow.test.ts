/** Checks latency bounds for the scenarios of test/server/chaos/partition.extended.test.ts, on the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { engineNames } from "../../src/server/consensus/engine-names.ts";
import { testCluster } from "../../src/testkit/index.ts";

const HEARTBEAT_MS = 100;

for (const engine of engineNames) {
  for (const cutFrom of ["all members", "the leader"]) {
    test(`${engine}: while a follower is cut off from ${cutFrom}, every write takes less than a heartbeat interval`, async () => {
      await using cluster = await testCluster({ members: 3, engine, clock: "manual" });
      const { leader } = cluster;
      const [cutOff, follower] = cluster.members.filter((member) => member !== leader);
      assert.ok(leader !== null && cutOff !== undefined && follower !== undefined);
      // One client for each member of the majority.
      const clients = [];
      for (const unreachable of [leader, follower]) {
        const q = await cluster.connect();
        cluster.partition([q], [cutOff, unreachable]);
        await cluster.play(q.kv.get("connected"));
        clients.push(q);
      }
      cluster.partition([cutOff], cutFrom === "the leader" ? [leader] : [leader, follower]);
      for (let round = 0; round < 100; round++) {
        const sent = cluster.now;
        await cluster.play(Promise.all(clients.map((q) => q.kv.put("key", String(round)))));
        assert.ok(cluster.now - sent < HEARTBEAT_MS, `write ${round} took ${cluster.now - sent} ms`);
        await cluster.advance(HEARTBEAT_MS);
      }
      assert.equal(cluster.leader, leader);
    });
  }
}
