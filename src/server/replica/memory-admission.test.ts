import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "../state-machine/command.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";
import { bytesOf, Driver, deleteOp, EMPTY_TXN, loadSnapshot, putOp } from "../state-machine/testing/driver.ts";
import { MemoryGuard, type MemoryGuardOptions } from "./memory-guard.ts";
import { MemoryWarnings } from "./memory-usage.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const LIMITS = { heapBytes: 2e6, totalBytes: 1e9, minHistoryBytes: 1e5, mayCompact: true, limitsData: true };
const SILENT = { debug() {}, info() {}, warn() {}, error() {} };
const keyOf = (n: number): string => String(n).padStart(8, "0");
const outcome = (result?: CommandResult): string => (result?.type === "error" ? result.error.message : "ok");

function deletion(from: number, to: number): Command {
  return { type: "deleteRange", request: { key: keyOf(from), rangeEnd: keyOf(to), prevKv: false } };
}

function thousandPuts(from: number, lease = 0n): Command {
  const success = Array.from({ length: 1_000 }, (_, n) => putOp({ key: keyOf(from + n), lease }));
  return { type: "txn", request: { ...EMPTY_TXN, success } };
}

/** Member 1 leads. */
async function clusterWith(memoryGuard: (id: bigint) => MemoryGuardOptions): Promise<TestCluster> {
  const cluster = await TestCluster.bootstrap([1n, 2n, 3n], { memoryGuard });
  await cluster.settle(cluster.replica(await cluster.leader()).transferLeadership(1n));
  return cluster;
}

/** Offers 14,000 keys through member 3, and returns how many were accepted. */
async function fill(cluster: TestCluster, lease = 0n): Promise<number> {
  for (let keys = 0; keys < 14_000; keys += 1_000) await cluster.run(3n, thousandPuts(keys, lease));
  return cluster.replica(3n).keyspace.keyCount;
}

test("a full leader refuses data and large deletions, and recovers by its advice", async () => {
  const cluster = await clusterWith(() => LIMITS);
  assert.equal(await fill(cluster), 12_000);
  await cluster.timeline.run(2_000, () => false);
  assert.match(outcome(await cluster.run(2n, put("k", "v"))), /space exceeded/);
  const failure = [deleteOp({ key: "0", rangeEnd: "1" })];
  assert.match(outcome(await cluster.run(1n, { type: "txn", request: { ...EMPTY_TXN, failure } })), /at most 5000/);
  const together = [cluster.propose(2n, deletion(0, 5_000)), cluster.propose(2n, deletion(5_000, 10_000))];
  await cluster.timeline.run(500, () => false);
  assert.match(together.map(([result]) => outcome(result)).join(), /^ok,nothing was deleted/);
  for (const { id } of cluster.up) assert.equal(cluster.replica(id).keyspace.keyCount, 7_000);
  assert.equal(outcome(await cluster.run(2n, deletion(5_000, 10_000))), "ok");
  await cluster.timeline.run(2_000, () => false);
  assert.equal(outcome(await cluster.run(2n, put("k", "v"))), "ok");
});

test("the alarm overtakes a burst of writes", async () => {
  const cluster = await clusterWith(() => LIMITS);
  for (let n = 0; n < 80; n++) cluster.propose(1n, put(keyOf(n), "x".repeat(80_000)));
  await cluster.timeline.run(500, () => false);
  // Two batches fill the memory.
  assert.equal(cluster.replica(1n).keyspace.keyCount, 26);
});

test("configured history must be compacted between deletions", async () => {
  const cluster = await clusterWith(() => ({ ...LIMITS, mayCompact: false }));
  await fill(cluster);
  const { revision } = await cluster.run(2n, deletion(0, 5_000));
  assert.match(outcome(await cluster.run(2n, deletion(5_000, 10_000))), /compact to the current revision/);
  await cluster.run(2n, { type: "compact", revision });
  assert.equal(outcome(await cluster.run(2n, deletion(5_000, 10_000))), "ok");
});

test("leased keys reserve the memory for their deletion", async () => {
  const cluster = await clusterWith(() => LIMITS);
  await cluster.run(1n, { type: "leaseGrant", id: 1n, ttl: 600 });
  assert.equal(await fill(cluster, 1n), 6_000);
  await cluster.run(1n, { type: "leaseRevoke", id: 1n });
  assert.equal(cluster.replica(1n).keyspace.liveHeapBytes, 0);
});

test("a smaller follower forwards writes and deletions", async () => {
  const cluster = await clusterWith((id) => (id === 3n ? LIMITS : { ...LIMITS, heapBytes: 1e8 }));
  assert.equal(await fill(cluster), 14_000);
  assert.equal(outcome(await cluster.run(3n, deletion(0, 14_000))), "ok");
});

test("an explicit quota replaces the limit on data", async () => {
  assert.equal(await fill(await clusterWith(() => ({ ...LIMITS, limitsData: false }))), 14_000);
});

test("with an explicit quota and configured history, only large deletions are refused", async () => {
  const cluster = await clusterWith(() => ({ ...LIMITS, limitsData: false, mayCompact: false }));
  await fill(cluster);
  assert.match(outcome(await cluster.run(2n, deletion(0, 14_000))), /at most 5000/);
  for (const from of [0, 5_000, 10_000])
    assert.equal(outcome(await cluster.run(2n, deletion(from, from + 5_000))), "ok");
});

test("each level is reported once, and again after the store was emptied", () => {
  const driver = new Driver();
  const levels: unknown[] = [];
  const warnings = new MemoryWarnings(LIMITS, {
    ...SILENT,
    warn: (_, text) => void levels.push(/\d+/.exec(text)?.[0]),
  });
  for (let n = 0; n < 200; n++) {
    if (n === 100) driver.apply(deletion(0, 100));
    driver.put(keyOf(n), "x".repeat(20_000));
    warnings.tick(driver.keyspace);
  }
  assert.equal(levels.join(), "70,90,100,70,90,100");
});

test("a write to a full heap sweeps, and the deletions of the compacted revision are compacted early", () => {
  const driver = new Driver();
  const { keyspace } = driver;
  driver.apply(thousandPuts(0));
  driver.compact(driver.apply(deletion(0, 1_000)).revision);
  keyspace.sweepAbove(0);
  driver.put("k");
  assert.equal(keyspace.sweep(1), false);
  assert.ok(keyspace.heapBytes > 100_000);
  assert.equal(loadSnapshot(bytesOf(keyspace.freeze())).heapBytes, keyspace.heapBytes);
  new MemoryGuard({ ...LIMITS, heapBytes: 1e5 }, (revision) => driver.compact(revision), SILENT).tick(0, keyspace);
  driver.put("l");
  assert.equal(keyspace.heapBytes, keyspace.liveHeapBytes);
});

test("the deletions at a snapshot's compacted revision count as retained once they are compacted", () => {
  const driver = new Driver();
  const { keyspace } = driver;
  driver.apply(thousandPuts(0));
  driver.compact(driver.apply(deletion(0, 1_000)).revision);
  driver.put("k");
  const image = keyspace.freeze();
  keyspace.sweep(10_000);
  assert.equal(keyspace.pinnedBytes, 0);
  driver.compact(keyspace.revision);
  keyspace.sweep(10_000);
  assert.ok(keyspace.pinnedBytes > 100_000, `${keyspace.pinnedBytes} bytes`);
  assert.equal(loadSnapshot(bytesOf(image)).keyCount, 1);
  assert.equal(keyspace.pinnedBytes, 0);
});

test("two large deletions that each fit are not admitted together", async () => {
  const cluster = await clusterWith(() => ({ ...LIMITS, heapBytes: 4.5e6 }));
  assert.equal(await fill(cluster), 14_000);
  const together = [cluster.propose(2n, deletion(0, 7_000)), cluster.propose(2n, deletion(7_000, 14_000))];
  await cluster.timeline.run(500, () => false);
  assert.match(together.map(([result]) => outcome(result)).join(), /^ok,nothing was deleted/);
});

const overwrite = (): Command => put("status", "x".repeat(20_000));

/** The keys take 2.3 MB and the history 3 MB of a ceiling of 6 MB. Deleting all keys needs 2.5 MB. */
async function clusterWithHistory(options: Partial<MemoryGuardOptions> = {}): Promise<TestCluster> {
  const cluster = await clusterWith(() => ({ ...LIMITS, heapBytes: 6e6, ...options }));
  await fill(cluster);
  for (let n = 0; n < 150; n++) await cluster.run(1n, overwrite());
  assert.equal(cluster.replica(1n).keyspace.compactRevision, -1);
  return cluster;
}

for (const [member, role] of [
  [1n, "the leader"],
  [2n, "a follower"],
] as const) {
  test(`a deletion through ${role} succeeds after a compaction, amid writes through every member`, async () => {
    const cluster = await clusterWithHistory();
    const results = [cluster.propose(3n, overwrite()), cluster.propose(member, deletion(0, 14_000))];
    for (let round = 0; round < 100; round++) {
      for (const { id } of cluster.up) results.push(cluster.propose(id, overwrite()));
      await cluster.timeline.run(1, () => false);
    }
    await cluster.timeline.run(2_000, () => false);
    assert.deepEqual(new Set(results.map(([result]) => result?.type)), new Set(["put", "deleteRange"]));
    for (const { id } of cluster.up) assert.equal(cluster.replica(id).keyspace.keyCount, 1);
  });
}

test("a deletion keeps the newest history that fits, also where only deletions may compact", async () => {
  const cluster = await clusterWithHistory({ limitsData: false, mayCompact: false, mayCompactForDeletions: true });
  const { type, revision } = await cluster.run(2n, deletion(0, 14_000));
  assert.equal(type, "deleteRange");
  // About 68 overwrites fit.
  const kept = revision - cluster.replica(1n).keyspace.compactRevision;
  assert.ok(kept > 45 && kept < 70, `${kept} revisions`);
});

for (const [reason, options] of [
  ["all history must be kept", { mayCompact: false }],
  ["it cannot fit", { heapBytes: 4e6, limitsData: false, mayCompact: false, mayCompactForDeletions: true }],
] as const) {
  test(`a deletion is refused and drops no history if ${reason}`, async () => {
    const cluster = await clusterWithHistory(options);
    assert.match(outcome(await cluster.run(2n, deletion(0, 14_000))), /nothing was deleted/);
    assert.equal(cluster.replica(1n).keyspace.compactRevision, -1);
  });
}

test("a deletion compacts past the tombstones of an ended lease", async () => {
  const cluster = await clusterWith(() => ({ ...LIMITS, heapBytes: 6e6 }));
  await fill(cluster);
  await cluster.run(1n, { type: "leaseGrant", id: 1n, ttl: 600 });
  for (let keys = 20_000; keys < 29_000; keys += 1_000) await cluster.run(1n, thousandPuts(keys, 1n));
  const { revision } = await cluster.run(1n, { type: "leaseRevoke", id: 1n });
  await cluster.run(1n, { type: "compact", revision });
  await cluster.run(1n, put("k", "v"));
  assert.equal((await cluster.run(2n, deletion(0, 14_000))).type, "deleteRange");
  assert.equal(cluster.replica(1n).keyspace.compactRevision, revision + 1);
});

test("a deletion that waits for a compaction is applied once if the leadership moves", async () => {
  const cluster = await clusterWithHistory();
  const results = [cluster.propose(1n, deletion(0, 14_000)), cluster.propose(3n, overwrite())];
  const { revision } = cluster.replica(1n).keyspace;
  await cluster.timeline.run(1, () => false);
  await cluster.settle(cluster.replica(1n).transferLeadership(2n));
  await cluster.timeline.run(2_000, () => false);
  assert.equal(results.map(([result]) => result?.type).join(), "deleteRange,put");
  assert.equal(cluster.replica(1n).keyspace.revision, revision + 2);
});

test("a leader that may compact ends the alarm that history caused", async () => {
  const cluster = await clusterWith((id) => ({ ...LIMITS, mayCompact: id !== 1n }));
  for (let n = 0; n < 110; n++) await cluster.run(1n, overwrite());
  assert.match(outcome(await cluster.run(2n, overwrite())), /space exceeded/);
  await cluster.settle(cluster.replica(1n).transferLeadership(2n));
  await cluster.timeline.run(200, () => false);
  for (let n = 0; n < 110; n++) assert.equal((await cluster.run(1n, overwrite())).type, "put");
  assert.ok(cluster.replica(1n).keyspace.historyBytes > 0.7 * LIMITS.heapBytes);
});
