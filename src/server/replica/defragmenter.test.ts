import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { engines } from "../consensus/engines.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const LARGE = "x".repeat(20_000);

/** Writes a large value, overwrites it and compacts it away. */
async function discard(cluster: TestCluster, id: bigint) {
  await cluster.run(id, put("k", LARGE));
  const { revision } = await cluster.run(id, put("k", "small"));
  assert.equal((await cluster.run(id, { type: "compact", revision })).type, "compact");
}

const defragment = (cluster: TestCluster, id: bigint) => cluster.settle(cluster.replica(id).defragment());

function loadsLargeValue(cluster: TestCluster, id: bigint) {
  const { disk } = cluster.member(id);
  const logBytes = disk.recover().entries.reduce((sum, { data }) => sum + data.length, 0);
  return logBytes + (disk.snapshot?.content.length ?? 0) > LARGE.length;
}

/** Starts a single member with compacted history. `before` runs before each snapshot is written. */
async function single(before: (cluster: TestCluster) => Promise<void>) {
  const cluster = await TestCluster.bootstrap([1n]);
  await discard(cluster, await cluster.leader());
  const { storage } = cluster.member(1n);
  const begin = storage.beginSnapshot.bind(storage);
  storage.beginSnapshot = (meta) => before(cluster).then(() => begin(meta));
  return cluster;
}

const slowly = ({ clock }: TestCluster) => new Promise<void>((resolve) => clock.after(5_000, resolve));

for (const [name, engine] of engines) {
  test(`${name}: defragmentation removes compacted history from what a start loads, and otherwise writes nothing`, async () => {
    const ids = [1n, 2n, 3n];
    const cluster = await TestCluster.bootstrap(ids, { engine });
    const leader = await cluster.leader();
    for (const id of ids) {
      await discard(cluster, leader);
      await defragment(cluster, id);
      assert(!loadsLargeValue(cluster, id));
    }
    const { snapshot } = cluster.member(3n).disk;
    await cluster.run(leader, put("later", "x"));
    await defragment(cluster, 3n);
    for (const id of ids) cluster.crash(id);
    for (const id of ids) await cluster.start(id);
    await cluster.leader();
    for (const id of ids) assert.equal(await cluster.read(id, "k"), "small");
    await defragment(cluster, 3n);
    assert.equal(cluster.member(3n).disk.snapshot, snapshot);

    // Member 1 has replayed two compactions, and now loses its quorum.
    cluster.crash(2n);
    cluster.crash(3n);
    assert(loadsLargeValue(cluster, 1n));
    await defragment(cluster, 1n);
    assert(!loadsLargeValue(cluster, 1n));
  });
}

test("a snapshot that began before the compaction does not complete a defragmentation", async () => {
  const cluster = await single(slowly);
  const first = cluster.replica(1n).defragment();
  await cluster.timeline.run(1_000, () => false);
  await discard(cluster, 1n);
  await defragment(cluster, 1n);
  await first;
  assert(!loadsLargeValue(cluster, 1n));
});

test("defragmentation fails on a full disk, and can be repeated", async () => {
  const full = new QuorateError("DISK_FULL", GrpcStatus.resourceExhausted, "the disk is full");
  let attempts = 0;
  const cluster = await single(() => (attempts++ === 0 ? Promise.reject(full) : Promise.resolve()));
  await assert.rejects(defragment(cluster, 1n), full);
  await defragment(cluster, 1n);
  assert(!loadsLargeValue(cluster, 1n));
});

test("defragmentation fails if the member stops, and can be repeated after the restart", async () => {
  const cluster = await single(slowly);
  cluster.clock.after(1_000, () => cluster.crash(1n));
  await assert.rejects(defragment(cluster, 1n), /server stopped/);
  await cluster.start(1n);
  await defragment(cluster, await cluster.leader());
  assert(!loadsLargeValue(cluster, 1n));
  assert.equal(await cluster.read(1n, "k"), "small");
});
