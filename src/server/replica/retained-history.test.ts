/** Tests that the compacted history retained by frozen keyspaces stays within `maxStateBytes`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const LIMITS = { maxStateBytes: 20_000, historyBudgetBytes: 4_000 };
const VALUE = "x".repeat(1_000);

async function overwrite(cluster: TestCluster): Promise<void> {
  await cluster.run(1n, put("k", VALUE));
  await cluster.timeline.run(20, () => false);
}

test("a frozen keyspace that would retain too much history fails with IMAGE_OVERTAKEN", async () => {
  const cluster = await TestCluster.bootstrap([1n], LIMITS);
  await cluster.leader();
  const image = cluster.replica(1n).keyspace.freeze();
  for (let n = 0; n < 50; n++) await overwrite(cluster);
  assert.throws(() => [...image.chunks(1_000)], { code: "IMAGE_OVERTAKEN" });
});

test("when retained history nears its limit, writes wait for the member's own slow snapshot instead of aborting it", async () => {
  const cluster = await TestCluster.bootstrap([1n], { ...LIMITS, snapshotEntries: 5 });
  await cluster.leader();
  const { storage } = cluster.member(1n);
  const begin = storage.beginSnapshot.bind(storage);
  let peak = 0;
  storage.beginSnapshot = async (meta) => {
    await new Promise<void>((resolve) => cluster.clock.after(3_000, resolve));
    peak = Math.max(peak, cluster.replica(1n).keyspace.pinnedBytes);
    return await begin(meta);
  };
  for (let n = 0; n < 100; n++) await overwrite(cluster);
  assert.ok(peak > 10_000 && peak <= LIMITS.maxStateBytes, `${peak} bytes were retained`);
  assert.notEqual(await cluster.settle(storage.openSnapshot()), null);
});
