/** Tests that the compacted history retained by frozen keyspaces stays within `maxStateBytes`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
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

test("a frozen keyspace is garbage-collected while its snapshot waits for the disk", async () => {
  setFlagsFromString("--expose-gc");
  const cluster = await TestCluster.bootstrap([1n], { snapshotEntries: 5 });
  await cluster.leader();
  const { keyspace } = cluster.replica(1n);
  const freeze = keyspace.freeze.bind(keyspace);
  const images: WeakRef<object>[] = [];
  keyspace.freeze = () => {
    const image = freeze();
    images.push(new WeakRef(image));
    return image;
  };
  const { storage } = cluster.member(1n);
  const begin = storage.beginSnapshot.bind(storage);
  const synced = Promise.withResolvers<void>();
  storage.beginSnapshot = async (meta) => Object.assign(await begin(meta), { commit: () => synced.promise });
  for (let n = 0; n < 10; n++) await overwrite(cluster);
  await setImmediate();
  runInNewContext("gc()");
  assert.deepEqual(
    images.map((image) => image.deref() === undefined),
    [true],
  );
});
