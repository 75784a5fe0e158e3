/** Moves unusual states to Quorate and back. In several, etcd itself once lost revisions, events or leases. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { KV } from "../../../src/shared/wire/gen/etcdserverpb/kv_pb.ts";
import { Lease } from "../../../src/shared/wire/gen/etcdserverpb/lease_pb.ts";
import {
  AlarmRequest_AlarmAction,
  AlarmType,
  Maintenance,
} from "../../../src/shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { ETCD_RELEASES, ETCD_VERSIONS, type EtcdVersion } from "../../support/etcd-releases.ts";
import { missing } from "../../support/programs.ts";
import { ALL_KEYS, type RawClient } from "./client.ts";
import { Deployment, KEEP_REVISION, snapshotTool } from "./deployment.ts";
import { assertMaintainable } from "./expectations.ts";
import { observe } from "./observe.ts";

const skip = ETCD_VERSIONS.map((version) => missing(ETCD_RELEASES[version].program)).find(Boolean) ?? false;

/** Moves `source` to Quorate, and from there, before any write, to each of `targets`. */
async function assertMoves(source: Deployment, targets: readonly EtcdVersion[] = ["3.4", "3.7"]): Promise<void> {
  const snapshot = await source.save();
  const status = async (owner: "quorate" | "3.7"): Promise<object> =>
    JSON.parse((await snapshotTool(owner, ["status", snapshot, "--write-out=json"])).stdout);
  // etcdutl prints the revision of the last stored change, and counts the entry of --bump-revision as a key.
  // Quorate prints what the server reports.
  const { header, count } = await (await source.admin()).call(KV.method.range, ALL_KEYS);
  const served = { revision: Number(header?.revision), totalKey: Number(count) };
  assert.deepEqual(await status("quorate"), { ...(await status("3.7")), ...served });
  await using quorate = await Deployment.start("raft", { snapshot, restoreFlags: KEEP_REVISION });
  const exported = await quorate.export();
  const expected = await observe(source);
  assert.deepEqual(await observe(quorate), expected);
  await assertRestores(exported.snapshot, targets, expected);
}

async function assertRestores(snapshot: string, targets: readonly EtcdVersion[], expected: object): Promise<void> {
  for (const version of targets) {
    await using target = await Deployment.start(version, { snapshot });
    assert.deepEqual({ version, ...(await observe(target)) }, { version, ...expected });
    await assertMaintainable(target);
  }
}

/** Writes three versions of four keys, and returns the client. */
async function withHistory(cluster: Deployment): Promise<RawClient> {
  const admin = await cluster.admin();
  for (const value of "123") await admin.txn({ d: value, c: value, b: value, a: value });
  return admin;
}

describe("a snapshot keeps", { skip, timeout: 1_500_000 }, () => {
  test("an empty store", async () => {
    await using source = await Deployment.start("3.6");
    await assertMoves(source, ETCD_VERSIONS);
  });

  // 3.4.23 removes the tombstones at the compacted revision, and later releases keep them.
  for (const version of ["3.4", "3.7"] as const) {
    test(`the revision of etcd ${version} after a compaction at a final delete`, async () => {
      await using source = await Deployment.start(version);
      const admin = await withHistory(source);
      await admin.compact(await admin.delete("a", "z"));
      await assertMoves(source);
    });

    test(`the events of a transaction at which etcd ${version} has compacted`, async () => {
      await using source = await Deployment.start(version);
      const admin = await withHistory(source);
      const revision = await admin.txn({ d: null, e: "new", b: null, a: "4" });
      await admin.txn({ b: "again", e: null });
      await admin.compact(revision);
      await assertMoves(source);
    });
  }

  test("all history after a compaction at revision 0, which is kube-apiserver's first", async () => {
    await using source = await Deployment.start("3.7");
    await (await withHistory(source)).compact(0n);
    await assertMoves(source);
  });

  test("a compaction that etcd has begun but not finished", async () => {
    const flags = ["--compaction-batch-limit=3", "--compaction-sleep-interval=1h"];
    await using source = await Deployment.start("3.7", { flags });
    const admin = await withHistory(source);
    await admin.txn({ a: null, b: null });
    await admin.put("a", "again");
    await admin.compact(await admin.txn({ d: "4", c: null }), false);
    const file = readFileSync(await source.save());
    assert.ok(file.includes("scheduledCompactRev") && !file.includes("finishedCompactRev"));
    await assertMoves(source);
  });

  test("a revision that etcdutl has raised", async () => {
    await using original = await Deployment.start("3.6");
    await withHistory(original);
    const restoreFlags = ["--bump-revision=1000000000", "--mark-compacted"];
    await using source = await Deployment.start("3.6", { snapshot: await original.save(), restoreFlags });
    await assertMoves(source);
  });

  test("a revision that Quorate has raised, without a later write", async () => {
    await using source = await Deployment.start("3.5");
    await withHistory(source);
    await using quorate = await Deployment.start("zab", { snapshot: await source.save() });
    const { snapshot } = await quorate.export();
    const expected = await observe(quorate);
    assert.ok(expected.oldest > 1_000_000_000n);
    await assertRestores(snapshot, ETCD_VERSIONS, expected);

    const restoreFlags = ["--bump-revision=1000", "--mark-compacted"];
    for (const version of ["3.5", "3.7"] as const) {
      await using bumped = await Deployment.start(version, { snapshot, restoreFlags });
      assert.equal(await (await bumped.admin()).revision(), expected.oldest + 1_000n);
      await assertMoves(bumped, []);
      await assertMaintainable(bumped);
    }
  });

  test("leases with negative IDs and the largest ID", async () => {
    await using source = await Deployment.start("3.5");
    const admin = await source.admin();
    for (const ID of [-1n, -(2n ** 63n), 2n ** 63n - 1n, 7n]) {
      await admin.call(Lease.method.leaseGrant, { ID, TTL: 3_600n });
      await admin.put(`leased/${ID}`, "", ID);
    }
    await assertMoves(source);
  });

  test("the data of a full etcd, but not its NOSPACE alarm", async () => {
    await using source = await Deployment.start("3.7");
    const admin = await withHistory(source);
    const memberID = (await admin.call(Maintenance.method.status, {})).leader;
    const alarm = (action: AlarmRequest_AlarmAction) =>
      admin.call(Maintenance.method.alarm, { action, memberID, alarm: AlarmType.NOSPACE });
    await alarm(AlarmRequest_AlarmAction.ACTIVATE);
    await assert.rejects(admin.put("a", "4"), /database space exceeded/);
    await using quorate = await Deployment.start("raft", {
      snapshot: await source.save(),
      restoreFlags: KEEP_REVISION,
    });
    await alarm(AlarmRequest_AlarmAction.DEACTIVATE);
    assert.deepEqual(await observe(quorate), await observe(source));
  });
});
