import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { encodeCommand } from "../state-machine/command.ts";
import { TestCluster } from "./testing/replica-cluster.ts";

const THREE = [1n, 2n, 3n];
/** One sync and two messages. */
const COMMIT_MS = 3;
const MAX_DELAY_MS = 2;

/** Starts a cluster whose leader has just served several rounds of `writers` concurrent writes. */
async function afterWriters(writers, { ids = THREE, syncMs = 1, linkMs = 1 } = {}) {
  const cluster = await TestCluster.bootstrap(ids);
  const leader = await cluster.leader();
  cluster.network.delayMs = linkMs;
  for (const { storage } of cluster.up) storage.syncMs = syncMs;
  /** Resolves to the put's latency. */
  const put = (value = "v", member = leader) =>
    new Promise((resolve) => {
      const startedAt = cluster.clock.now();
      const request = { key: "k", value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
      cluster.replica(member).propose(encodeCommand({ type: "put", request }), (result) => {
        assert.equal(result.type, "put");
        resolve(Math.round(100 * (cluster.clock.now() - startedAt)) / 100);
      });
    });
  const puts = (count) => cluster.settle(Promise.all(Array.from({ length: count }, () => put())));
  for (let round = 0; round < 10; round++) await puts(writers);
  return { cluster, leader, put, puts };
}

describe("the commit delay", () => {
  it("proposes the staggered commands of concurrent writers together, as soon as enough have arrived", async () => {
    const { cluster, leader, put } = await afterWriters(10);
    const lastIndex = () => cluster.replica(leader).status().engine.lastIndex;
    const before = lastIndex();
    const staggered = [0, 0.25, 0.5, 0.75].map(
      (ms) => new Promise((resolve) => cluster.clock.after(ms, () => resolve(put()))),
    );
    assert.deepEqual(await cluster.settle(Promise.all(staggered)), [3.75, 3.5, 3.25, COMMIT_MS]);
    assert.equal(lastIndex(), before + 1);
  });

  it("counts the commands that followers forward", async () => {
    const { cluster, leader, put } = await afterWriters(10);
    const follower = THREE.find((id) => id !== leader);
    const [own] = await cluster.settle(
      Promise.all([put(), put("v", follower), put("v", follower), put("v", follower)]),
    );
    assert.equal(own, COMMIT_MS + 1);
  });

  it("delays only the first write of a client that is left alone", async () => {
    const { puts } = await afterWriters(30);
    assert.deepEqual([await puts(1), await puts(1)].flat(), [COMMIT_MS + MAX_DELAY_MS, COMMIT_MS]);
  });

  it("stops waiting for writers that have left while others continue", async () => {
    const { puts } = await afterWriters(30);
    for (let round = 0; round < 6; round++) await puts(2);
    assert.deepEqual(await puts(2), [COMMIT_MS, COMMIT_MS]);
  });

  it("does not delay a write after a pause", async () => {
    const { cluster, puts } = await afterWriters(30);
    await cluster.timeline.run(100);
    assert.deepEqual(await puts(1), [COMMIT_MS]);
  });

  it("does not delay a few writers", async () => {
    assert.deepEqual(await (await afterWriters(5)).puts(1), [COMMIT_MS]);
  });

  it("does not delay a large command", async () => {
    const { cluster, put } = await afterWriters(30);
    assert.equal(await cluster.settle(put("v".repeat(1024))), COMMIT_MS);
  });

  it("is off if commits take less than a millisecond", async () => {
    assert.deepEqual(await (await afterWriters(30, { syncMs: 0.25, linkMs: 0.25 })).puts(1), [0.75]);
  });

  it("is off on a single voter", async () => {
    assert.deepEqual(await (await afterWriters(30, { ids: [1n], syncMs: 2 })).puts(1), [2]);
  });
});
