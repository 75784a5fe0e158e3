import assert from "node:assert/strict";
import { test } from "node:test";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import type { HistoryExpiry } from "./history-use.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const POLICY: HistoryExpiry = { ageMs: 2_400, keptBytes: 5_000, busyBytesPerSecond: 8_000 };
const VALUE = "x".repeat(1_000);
/** `write` creates one revision in this time by default. */
const STEP_MS = 100;
const REVISIONS_PER_AGE = POLICY.ageMs / STEP_MS;

async function start(policy: Partial<HistoryExpiry> = {}, explicitMember?: bigint) {
  const historyExpiry = (id: bigint) => (id === explicitMember ? undefined : { ...POLICY, ...policy });
  const cluster = await TestCluster.bootstrap([1n, 2n, 3n], { historyExpiry });
  const leader = await cluster.leader();
  return { cluster, leader, follower: leader === 1n ? 2n : 1n, keyspace: cluster.replica(leader).keyspace };
}

async function write(cluster: TestCluster, ages: number, { stepMs = STEP_MS, each = () => {} } = {}): Promise<void> {
  for (let ms = 0; ms < ages * POLICY.ageMs; ms += stepMs) {
    cluster.propose(await cluster.leader(), put("k", VALUE));
    await cluster.timeline.run(stepMs, () => false);
    each();
  }
}

test("a busy store keeps the revisions of the last ageMs, and few more", async () => {
  const { cluster, keyspace } = await start();
  await write(cluster, 2);
  const each = () => {
    const kept = keyspace.revision - keyspace.compactRevision;
    assert.ok(kept >= REVISIONS_PER_AGE - 1 && kept < 1.25 * REVISIONS_PER_AGE, `${kept} revisions are kept`);
  };
  await write(cluster, 1, { each });
});

test("keptBytes of history stay, whatever their age", async () => {
  const { cluster, keyspace } = await start({ keptBytes: 50_000 });
  await write(cluster, 3);
  assert.ok(keyspace.historyBytes > 50_000 && keyspace.historyBytes < 55_000, `${keyspace.historyBytes} bytes`);
});

test("a lightly used store keeps its history, also after a short burst", async () => {
  const { cluster, keyspace } = await start();
  await write(cluster, 3, { stepMs: 800 });
  await write(cluster, 0.25, { stepMs: 20 });
  await write(cluster, 2, { stepMs: 800 });
  assert.ok(keyspace.historyBytes > 5 * POLICY.keptBytes);
  assert.equal(keyspace.compactRevision, -1);
});

test("a revision that is read on a follower stays until the reads have stopped for ageMs", async () => {
  const { cluster, follower, keyspace } = await start();
  await write(cluster, 0.5);
  const read = () => void cluster.replica(follower).keyspace.range(rangeRequest("k", { revision: 5 }));
  for (let page = 0; page < 3; page++) {
    read();
    await write(cluster, 0.9);
  }
  assert.equal(keyspace.compactRevision, 5);
  await write(cluster, 0.5);
  assert.throws(read, { code: "COMPACTED" });
});

test("a streamed range keeps its revision while its pages are read", async () => {
  const { cluster, leader, keyspace } = await start();
  for (const key of ["a", "b", "c", "d"]) await cluster.run(leader, put(key, VALUE));
  const keys: string[] = [];
  for (const { kvs } of keyspace.pages(rangeRequest("a", { rangeEnd: "e" }), 1)) {
    keys.push(...kvs.map(({ key }) => key));
    await write(cluster, 0.75);
  }
  assert.deepEqual(keys, ["a", "b", "c", "d"]);
  assert.equal(keyspace.compactRevision, 5);
});

test("nothing expires while a member is down, nor for ageMs after its restart", async () => {
  const { cluster, follower, keyspace } = await start();
  cluster.crash(follower);
  await write(cluster, 2);
  await cluster.start(follower);
  await write(cluster, 0.9);
  assert.equal(keyspace.compactRevision, -1);
  await write(cluster, 0.5);
  assert.ok(keyspace.compactRevision > 2 * REVISIONS_PER_AGE);
});

test("nothing expires if one member has explicit compaction settings", async () => {
  for (const explicitMember of [1n, 2n]) {
    const { cluster, keyspace } = await start({}, explicitMember);
    await write(cluster, 2);
    assert.equal(keyspace.compactRevision, -1);
  }
});

test("a new leader continues to compact without waiting for ageMs", async () => {
  const { cluster, leader, follower, keyspace } = await start();
  await write(cluster, 2);
  await cluster.settle(cluster.replica(leader).transferLeadership(follower));
  const before = keyspace.compactRevision;
  await write(cluster, 0.25);
  assert.ok(keyspace.compactRevision > before);
});
