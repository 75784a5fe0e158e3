/**
 * Tests catch-up with 50,000 keys of 256 bytes while writes continue. A killed member recovers from its snapshot and
 * the log after it, and a wiped member receives a snapshot from the leader.
 */
import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { Cluster } from "../../../src/shared/wire/gen/etcdserverpb/cluster_pb.ts";
import { bulkKey, LatencyProbe, putMany } from "../../support/bulk.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import type { MemberProcess } from "../../support/member-process.ts";
import { metric } from "../../support/metrics.ts";
import { targetFromEnvironment } from "../../support/target.ts";
import { assertEqualHashes, readLocalCopy, waitForCatchUp } from "./keyspace-copy.ts";

const KEYS = 50_000;
const PREFIX = "big/";

describe(`${KEYS} keys`, { timeout: 600_000 }, () => {
  let cluster: ClusterUnderTest;

  before(async () => {
    // Retain few entries for lagging members, so that the leader must send a snapshot to a new member.
    const retentionFlags = targetFromEnvironment() === "quorate" ? ["--snapshot-catchup-entries=100"] : [];
    cluster = await ClusterUnderTest.start({ flags: ["--snapshot-count=1000", ...retentionFlags] });
    await putMany({ prefix: PREFIX, count: KEYS, valueBytes: 256, endpoints: cluster.endpoints, keysPerTxn: 7 });
  });

  after(() => cluster?.stop());

  afterEach((t) => {
    if ("passed" in t && !t.passed) console.error(`${t.name}: member logs:\n${cluster?.logs()}`);
  });

  async function assertComplete(member: MemberProcess, revision: number): Promise<void> {
    const copy = await readLocalCopy(member, PREFIX, revision);
    assert.equal(copy.size, KEYS);
    for (const number of [0, 1, KEYS >> 1, KEYS - 1]) {
      const key = bulkKey(PREFIX, number);
      assert.equal(copy.get(key)?.value, key.padEnd(256, "v"));
    }
  }

  /** Runs `fault` under continuous writes, all of which must succeed. Returns a summary of their latencies. */
  async function underWrites(endpoint: string, fault: () => Promise<void>): Promise<string> {
    const probe = new LatencyProbe(endpoint, "probe");
    const [outcome, latencies] = await fault().then(
      async () => [null, await probe.stop()] as const,
      async (error: unknown) => [{ error }, await probe.stop()] as const,
    );
    if (outcome !== null) throw outcome.error;
    const { count, failed, medianMs, p99Ms, maxMs } = latencies;
    assert.equal(failed, 0, "a write failed");
    const milliseconds = [medianMs, p99Ms, maxMs].map((value) => value.toFixed(1));
    return `${count} concurrent writes: median, p99, max ${milliseconds.join(", ")} ms`;
  }

  test("no write fails while a follower is killed and restarted, and the follower has all keys afterwards", async (t) => {
    const leader = await cluster.leader();
    const [follower] = cluster.others(leader) as [MemberProcess];
    const report = await underWrites(leader.endpoint, async () => {
      await follower.end("SIGKILL");
      const started = performance.now();
      follower.start();
      await cluster.ready([follower]);
      t.diagnostic(`back after ${(performance.now() - started).toFixed(0)} ms`);
    });
    t.diagnostic(report);
    const revision = await waitForCatchUp(cluster);
    await assertComplete(follower, revision);
    await assertEqualHashes(cluster, revision);
  });

  test("no write fails while a wiped member is removed and added again, and the member gets all keys from a snapshot", async (t) => {
    const leader = await cluster.leader();
    const [wiped] = cluster.others(leader) as [MemberProcess];
    let fresh: MemberProcess | undefined;
    const report = await underWrites(leader.endpoint, async () => {
      const id = (await wiped.client.status()).header?.memberId;
      assert.ok(id !== undefined);
      await eventually("the member is removed", () => leader.client.call(Cluster.method.memberRemove, { ID: id }), {
        withinMs: 20_000,
        everyMs: 250,
      });
      await cluster.forget(wiped);
      const plan = await cluster.planMember();
      await eventually(
        "the member is added",
        () => leader.client.call(Cluster.method.memberAdd, { peerURLs: [plan.peerUrl] }),
        {
          withinMs: 20_000,
          everyMs: 250,
        },
      );
      const started = performance.now();
      fresh = plan.start();
      await cluster.ready([fresh]);
      t.diagnostic(`caught up after ${(performance.now() - started).toFixed(0)} ms`);
    });
    t.diagnostic(report);
    assert.ok(fresh !== undefined);
    // etcd does not have this metric, and it retains so many entries that it may not need a snapshot.
    if (cluster.target === "quorate") assert.equal(await metric(fresh, "quorate_snapshots_installed_total"), 1);
    const revision = await waitForCatchUp(cluster);
    await assertComplete(fresh, revision);
    await assertEqualHashes(cluster, revision);
  });

  test("all members keep their keys and revision after being killed at once", async () => {
    const before = await waitForCatchUp(cluster);
    await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
    for (const member of cluster.members) member.start();
    await cluster.ready();
    const revision = await waitForCatchUp(cluster);
    assert.equal(revision, before);
    for (const member of cluster.members) await assertComplete(member, revision);
    await assertEqualHashes(cluster, revision);
  });
});
