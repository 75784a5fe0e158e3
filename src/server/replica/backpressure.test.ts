import assert from "node:assert/strict";
import { test } from "node:test";
import { Backpressure } from "./backpressure.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const THREE = [1n, 2n, 3n];
const MIB = 1024 ** 2;

test("under writes at ten times the disk bandwidth, the leader keeps its leadership, excess writes are rejected and history is compacted", async () => {
  const limits = { maxPendingBytes: 12 * MIB, maxBacklogBytes: MIB, historyBudgetBytes: MIB };
  const cluster = await TestCluster.bootstrap(THREE, limits);
  const leader = cluster.replica(await cluster.leader());
  const { epoch } = leader.status().engine;
  for (const { storage } of cluster.up) storage.bytesPerMs = 6_000;
  const command = put("key", "x".repeat(200_000));
  const results = [];
  for (let elapsedMs = 0; elapsedMs < 8_000; elapsedMs += 10) {
    for (const id of THREE) results.push(cluster.propose(id, command));
    await cluster.timeline.run(10);
    const { role, lastIndex, applied } = leader.status().engine;
    assert.equal(role, "leader");
    assert.ok(lastIndex - applied <= 20, `${lastIndex - applied} entries are not applied`);
  }
  assert.equal(leader.status().engine.epoch, epoch);
  assert.ok(leader.keyspace.compactRevision > 0);
  const outcomes = results.flat().map((result) => (result.type === "error" ? result.error.message : result.type));
  assert.ok(
    outcomes.filter((outcome) => outcome === "put").length > 200,
    "more than 200 puts succeed, out of the 240 that the disks can write in this time",
  );
  assert.ok(outcomes.includes("etcdserver: too many requests"));
  await cluster.timeline.run(8_000);
  for (const id of THREE) assert.equal((await cluster.run(id, command)).type, "put");
});

test("a burst of short commands is applied in order, at most 128 in each event-loop iteration", async () => {
  const cluster = await TestCluster.bootstrap(THREE, { maxBacklogBytes: MIB });
  const leader = await cluster.leader();
  const { keyspace } = cluster.replica(leader);
  const first = keyspace.revision + 1;
  const results = Array.from({ length: 3_000 }, () => cluster.propose(leader === 1n ? 2n : 1n, put("k", "v")));
  let [seen, maxStep] = [keyspace.revision, 0];
  await cluster.timeline.run(1_000, () => {
    [seen, maxStep] = [keyspace.revision, Math.max(maxStep, keyspace.revision - seen)];
    return false;
  });
  assert.equal(maxStep, 128);
  assert.ok(results.every(([result], i) => result?.revision === first + i));
});

test("the applier yields in the middle of an entry whose commands are slow, but never takes a snapshot of a partly applied entry", async (t) => {
  const cluster = await TestCluster.bootstrap(THREE, { snapshotEntries: 1 });
  const leader = await cluster.leader();
  const lagging = leader === 1n ? 2n : 1n;
  cluster.crash(lagging);
  await cluster.run(leader, put("short", "entry"));
  for (let i = 0; i < 30; i++) cluster.propose(leader, put("long", "entry"));
  await cluster.timeline.run(100);
  const { revision } = cluster.replica(leader).keyspace;
  await cluster.start(lagging);
  const { keyspace } = cluster.replica(lagging);
  const frozen = t.mock.method(keyspace, "freeze");
  const now = cluster.clock.now.bind(cluster.clock);
  t.mock.method(cluster.clock, "now", () => now() + 3 * keyspace.revision);
  await cluster.timeline.run(1_000, () => keyspace.revision > 2);
  assert.equal(keyspace.revision, 4);
  await cluster.timeline.run(1_000);
  assert.deepEqual(
    frozen.mock.calls.map(({ result }) => result?.revision).filter((at) => at !== 1),
    [revision],
  );
});

test("an applier backlog over the limit blocks proposals, and delays acknowledgements only while there is a leader", () => {
  const applier = { backlogBytes: 101 };
  const backpressure = new Backpressure(100, applier);
  backpressure.durable(1);
  assert.ok(backpressure.allowance <= 0);
  assert.equal(backpressure.lastAcknowledgeableWrite(true), 0);
  assert.equal(backpressure.lastAcknowledgeableWrite(false), 1);
  backpressure.durable(2);
  assert.equal(backpressure.lastAcknowledgeableWrite(true), 1);
  applier.backlogBytes = 90;
  assert.deepEqual([backpressure.allowance, backpressure.lastAcknowledgeableWrite(true)], [10, 2]);
});

test("a member that is catching up receives at most four large messages per burst, and reaches the leader's last index", async () => {
  const cluster = await TestCluster.bootstrap(THREE, { maxBacklogBytes: MIB });
  const leader = await cluster.leader();
  const lagging = leader === 1n ? 2n : 1n;
  cluster.crash(lagging);
  for (let i = 0; i < 15; i++) await cluster.run(leader, put("key", "x".repeat(MIB)));
  await cluster.start(lagging);
  cluster.network.frames.length = 0;
  let burst = 0;
  const caughtUp = await cluster.timeline.run(5_000, () => {
    burst = Math.max(burst, cluster.network.frames.splice(0).filter(({ bytes }) => bytes > MIB).length);
    const { peers, lastIndex } = cluster.replica(leader).status().engine;
    return peers.get(lagging)?.match === lastIndex;
  });
  assert.deepEqual({ caughtUp, burst }, { caughtUp: true, burst: 4 });
});
