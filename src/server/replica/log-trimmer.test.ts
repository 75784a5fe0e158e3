import assert from "node:assert/strict";
import { test } from "node:test";
import { engines } from "../consensus/engines.ts";
import { put, TestCluster, type TestClusterOptions } from "./testing/replica-cluster.ts";

const VALUE: string = "x".repeat(1_000);

/** Starts a cluster that trims its log in steps of four puts. */
async function start(ids: bigint[], options: TestClusterOptions = {}): Promise<TestCluster> {
  const cluster = await TestCluster.bootstrap(ids, { catchUpBytes: 5_000, ...options });
  await cluster.leader();
  return cluster;
}

async function idle(cluster: TestCluster): Promise<void> {
  await cluster.timeline.run(20_000, () => false);
}

async function write(cluster: TestCluster): Promise<void> {
  const leader = await cluster.leader();
  for (let i = 0; i < 50; i++) await cluster.run(leader, put(`k${i}`, VALUE));
  await idle(cluster);
}

function assertHeld(cluster: TestCluster, min: number, max: number): void {
  for (const { id } of cluster.up) {
    const { firstIndex, lastIndex } = cluster.replica(id).status().engine;
    const held = lastIndex - firstIndex + 1;
    assert(held >= min && held <= max, `member ${id} holds ${held} entries`);
  }
}

test("entries that all members have are dropped from memory, and are recovered from disk on restart", async () => {
  const cluster = await start([1n, 2n, 3n]);
  await write(cluster);
  assertHeld(cluster, 4, 8);
  for (const id of cluster.members.keys()) cluster.crash(id);
  for (const id of cluster.members.keys()) await cluster.start(id);
  assert.equal(await cluster.read(await cluster.leader(), "k0"), VALUE);
});

test("all members keep the entries that a stopped member needs, until it has caught up", async () => {
  const cluster = await start([1n, 2n, 3n]);
  cluster.crash(3n);
  await write(cluster);
  assertHeld(cluster, 50, 60);
  await cluster.start(3n);
  await idle(cluster);
  assert.equal(cluster.local(3n, "k49"), VALUE);
  assert.equal(cluster.replica(3n).counters.snapshotsInstalled, 0);
  assertHeld(cluster, 4, 8);
});

for (const [name, engine] of engines) {
  test(`${name}: a leader that restarts after a failover needs no snapshot`, async () => {
    const cluster = await start([1n, 2n, 3n], { engine });
    await write(cluster);
    const former = await cluster.leader();
    cluster.crash(former);
    await cluster.leader();
    await cluster.start(former);
    assert.equal(await cluster.read(former, "k49"), VALUE);
    assert.equal(cluster.replica(former).counters.snapshotsInstalled, 0);
  });
}

for (const [name, snapshotEntries] of [
  ["no snapshot", 1_000],
  ["an older snapshot", 30],
] as const) {
  test(`a new member joins a leader that has a trimmed log and ${name}`, async () => {
    const cluster = await start([1n], { snapshotEntries });
    await write(cluster);
    assertHeld(cluster, 4, 8);
    const add = { type: "add", peerUrls: ["http://127.0.0.1:4000"], learner: false } as const;
    const { member } = await cluster.settle(cluster.replica(1n).changeMembership(add));
    await cluster.join(member.id);
    assert.equal(await cluster.read(member.id, "k49"), VALUE);
    assert.equal(cluster.replica(member.id).counters.snapshotsInstalled, 1);
  });
}
