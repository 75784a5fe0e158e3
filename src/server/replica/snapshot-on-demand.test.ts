import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

/**
 * Adds a learner to a leader whose log is trimmed, and returns the number of snapshot attempts. The `before` callback
 * runs before each attempt.
 */
async function join(before: (cluster: TestCluster, sinceMs: number) => Promise<void>): Promise<number> {
  const cluster = await TestCluster.bootstrap([1n], { catchUpBytes: 5_000 });
  await cluster.leader();
  for (let i = 0; i < 50; i++) await cluster.run(1n, put(`k${i}`, "x".repeat(1_000)));
  await cluster.timeline.run(1_000, () => false);

  const { storage } = cluster.member(1n);
  const begin = storage.beginSnapshot.bind(storage);
  const startedAt = cluster.clock.now();
  let attempts = 0;
  storage.beginSnapshot = async (meta) => {
    attempts++;
    await before(cluster, cluster.clock.now() - startedAt);
    return await begin(meta);
  };
  const add = { type: "add", peerUrls: ["http://127.0.0.1:4000"], learner: true } as const;
  const { member } = await cluster.settle(cluster.replica(1n).changeMembership(add));
  await cluster.join(member.id);
  assert(await cluster.timeline.run(30_000, () => cluster.local(member.id, "k49") !== undefined));
  await cluster.run(1n, put("later", "x"));
  return attempts;
}

test("the leader takes only one snapshot for a new member, even if that takes many heartbeat intervals", async () => {
  assert.equal(await join(({ clock }) => new Promise((resolve) => clock.after(2_000, resolve))), 1);
});

test("if snapshots fail with DISK_FULL for 5 s while a new member waits for one, the leader makes only two attempts in total", async () => {
  const full = new QuorateError("DISK_FULL", GrpcStatus.resourceExhausted, "the disk is full");
  assert.equal(await join((_, sinceMs) => (sinceMs < 5_000 ? Promise.reject(full) : Promise.resolve())), 2);
});
