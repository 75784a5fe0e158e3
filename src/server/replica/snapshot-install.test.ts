/** Tests that a member never holds its old state beside a snapshot from the leader, and how it behaves meanwhile. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import { engines } from "../consensus/engines.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

setFlagsFromString("--expose-gc");
const gc = runInNewContext("gc");
const WRITES = 30;

async function write(cluster, leader, value) {
  for (let n = 0; n < WRITES; n++) await cluster.run(leader, put(`k${n % 10}`, value, 7n));
}

/** Returns a cluster in which a follower has restarted from its own snapshot and log, and needs the leader's snapshot. */
async function withRestartedFollower(engine = "raft") {
  const options = { engine: engines.get(engine), snapshotEntries: 12, catchUpEntries: 2 };
  const cluster = await TestCluster.bootstrap([1n, 2n, 3n], options);
  const leader = await cluster.leader();
  const id = leader === 3n ? 2n : 3n;
  await cluster.run(leader, { type: "leaseGrant", id: 7n, ttl: 3_600 });
  await write(cluster, leader, "old");
  await cluster.read(id, "k0");
  cluster.crash(id);
  await cluster.timeline.run(3_000, () => false);
  await write(cluster, leader, "new");
  await cluster.start(id);
  return { cluster, leader, id, replica: cluster.replica(id), storage: cluster.member(id).storage };
}

/** Makes the first call of a storage method wait for `resume`. */
function pause(storage, method) {
  const original = storage[method].bind(storage);
  const { promise, resolve } = Promise.withResolvers<void>();
  const paused = { isReached: false, resume: resolve };
  storage[method] = async (...args) => {
    storage[method] = original;
    paused.isReached = true;
    await promise;
    return await original(...args);
  };
  return paused;
}

async function whileLoading(engine?) {
  const setup = await withRestartedFollower(engine);
  const { cluster, replica, storage } = setup;
  const old: WeakRef<object>[] = [new WeakRef(replica.keyspace.leases.get(7n) ?? assert.fail("no lease"))];
  replica.keyspace.forEachChange(1, (record) => old.push(new WeakRef(record)) > 0);
  const load = pause(storage, "openSnapshot");
  assert.ok(await cluster.timeline.run(10_000, () => load.isReached));
  return { ...setup, old, load };
}

for (const engine of engines.keys()) {
  test(`${engine}: a follower's old keys, history and leases are garbage before it loads the leader's snapshot`, async () => {
    const { cluster, id, old, load } = await whileLoading(engine);
    await setImmediate();
    gc();
    assert.ok(old.length > 10);
    assert.equal(old.filter((reference) => reference.deref() !== undefined).length, 0);
    load.resume();
    assert.equal(await cluster.read(id, "k9"), "new");
  });
}

test("a member that loads a snapshot reports its old size, and is not taken for an empty one", async () => {
  const { replica } = await whileLoading();
  const { keyspace } = replica;
  assert.deepEqual([keyspace.keyCount, keyspace.members.list().length], [10, 3]);
  assert.ok(keyspace.revision > 10 && keyspace.liveBytes > 0);
  assert.throws(() => keyspace.range(rangeRequest("k0")), { code: "UNAVAILABLE", retryable: true });
  assert.throws(() => keyspace.leases.keys(7n), { code: "UNAVAILABLE" });
  assert.throws(() => keyspace.freeze(), { code: "UNAVAILABLE" });
});

test("a local read waits for the snapshot without a quorum, until its timeout", async () => {
  const { cluster, id, replica, load } = await whileLoading();
  cluster.network.isolate(id);
  const results: unknown[] = [];
  for (const timeoutMs of [100, 60_000])
    replica.afterInstall((error) => results.push(error?.code ?? cluster.local(id, "k0")), { timeoutMs });
  await cluster.timeline.run(5_000, () => false);
  load.resume();
  await cluster.timeline.run(100, () => false);
  assert.deepEqual(results, ["TIMEOUT", "new"]);
});

test("a watcher that lags while a snapshot is loaded gets every change once", async () => {
  const { cluster, replica, load } = await whileLoading();
  const revisions: number[] = [];
  const request = { key: "k", rangeEnd: "l", startRevision: 2, prevKv: false, noPut: false, noDelete: false };
  replica.watches.watch(request, {
    events: (_watcher, events) => revisions.push(...events.map(({ kv }) => kv.modRevision)) > 0,
    compacted: () => assert.fail("compacted"),
  });
  await cluster.timeline.run(500, () => false);
  load.resume();
  await cluster.timeline.run(2_000, () => false);
  assert.deepEqual(
    revisions,
    Array.from({ length: 2 * WRITES }, (_, n) => n + 2),
  );
});

test("a member that crashes while it loads a snapshot starts from that snapshot", async () => {
  const { cluster, id } = await whileLoading();
  cluster.crash(id);
  await cluster.start(id);
  assert.equal(cluster.local(id, "k0"), "new");
});

test("the lease checkpoint of a shutdown does nothing on a member that loads a snapshot", async () => {
  const { replica } = await whileLoading();
  await assert.doesNotReject(replica.leasing.checkpoint());
});

test("an installation waits for the member's own snapshot, which keeps the old state in memory", async () => {
  const cluster = await TestCluster.bootstrap([1n, 2n, 3n], { snapshotEntries: 12, catchUpEntries: 2 });
  const leader = await cluster.leader();
  const id = leader === 3n ? 2n : 3n;
  const own = pause(cluster.member(id).storage, "beginSnapshot");
  await cluster.run(leader, { type: "leaseGrant", id: 7n, ttl: 3_600 });
  await write(cluster, leader, "old");
  await cluster.read(id, "k0");
  cluster.network.isolate(id);
  await cluster.timeline.run(3_000, () => false);
  await write(cluster, leader, "new");
  cluster.network.heal();
  await cluster.timeline.run(3_000, () => false);
  const commitOf = (member) => cluster.replica(member).status().engine.commit;
  assert.deepEqual([own.isReached, commitOf(id), cluster.local(id, "k0")], [true, commitOf(leader), "old"]);
  own.resume();
  assert.equal(await cluster.read(id, "k9"), "new");
  assert.equal(cluster.replica(id).counters.snapshotsInstalled, 1);
});

test("a defragmentation takes no snapshot of discarded data", async () => {
  const { cluster, id, replica, storage, load } = await whileLoading();
  const own = pause(storage, "beginSnapshot");
  // Stands for a compaction that the member applied after its last snapshot.
  Object.defineProperty(replica.keyspace, "compactRevision", { value: 5 });
  const defragmented = replica.defragment();
  await cluster.timeline.run(5_000, () => false);
  assert.deepEqual([own.isReached, cluster.member(id).failure], [false, null]);
  own.resume();
  load.resume();
  await cluster.run(id, { type: "compact", revision: 5 });
  await cluster.settle(defragmented);
});
