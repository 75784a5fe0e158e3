/**
 * Runs the same Maintenance service tests on etcd 3.7 and Quorate. Where they differ, the assertion checks which target
 * is running.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { writeFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { verifySnapshot } from "../../../src/cli/backup/snapshot-reader.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { CURRENT_ETCD } from "../../support/current-etcd.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";

type Fields = Record<string, unknown>;

for (const target of ["quorate", "etcd-current"] as const) {
  describe(`maintenance on ${target}`, {
    skip: target !== "quorate" && missing(CURRENT_ETCD),
    timeout: 300_000,
  }, () => {
    let cluster: ClusterUnderTest;
    const post = (path: string, body: object = {}): Promise<Response> =>
      fetch(`http://${cluster.member(0).endpoint}/v3/maintenance/${path}`, {
        method: "POST",
        body: JSON.stringify(body),
      });
    const call = async (path: string, body?: object): Promise<Fields> =>
      (await (await post(path, body)).json()) as Fields;

    before(async () => {
      cluster = await ClusterUnderTest.start({ target, size: 1 });
      await eventually("the storage version is set", async () => assert.ok((await call("status"))["storageVersion"]), {
        withinMs: 60_000,
      });
    });
    after(() => cluster.stop());

    test("Status and /version report etcd's fields and version numbers", async () => {
      const { version, storageVersion, dbSizeQuota, downgradeInfo, ...rest } = await call("status");
      assert.deepEqual([version, storageVersion, dbSizeQuota, downgradeInfo], ["3.7.5", "3.7.0", "2147483648", {}]);
      assert.equal(
        Object.keys(rest).sort().join(),
        "dbSize,dbSizeInUse,header,leader,raftAppliedIndex,raftIndex,raftTerm",
      );
      const { quorate, ...versions } = (await (
        await fetch(`http://${cluster.member(0).endpoint}/version`)
      ).json()) as Fields;
      assert.deepEqual(versions, { etcdserver: "3.7.5", etcdcluster: "3.7.0", storage: "3.7.0" });
      assert.equal(quorate !== undefined, target === "quorate");
    });

    test("HashKV returns etcd's hash for an empty store, and Hash returns a number", async () => {
      const { header: _, ...hash } = await call("hashkv");
      assert.deepEqual(hash, { hash: 1_084_519_789, compact_revision: "-1", hash_revision: "1" });
      assert.equal(typeof (await call("hash"))["hash"], "number");
    });

    test("Defragment succeeds, MoveLeader and Downgrade reject invalid targets, and only etcd supports a valid downgrade", async () => {
      assert.deepEqual(await call("defragment"), {});
      assert.equal(
        (await call("transfer-leadership", { targetID: 123 }))["message"],
        "etcdserver: bad leader transferee",
      );
      assert.equal(
        (await call("downgrade", { version: "3.0" }))["message"],
        "etcdserver: invalid downgrade target version",
      );
      assert.equal(
        (await call("downgrade", { version: "x" }))["message"],
        "etcdserver: wrong downgrade target version format",
      );
      assert.equal((await call("downgrade", { version: "3.6" }))["code"], target === "quorate" ? 12 : undefined);
    });

    test("Snapshot uses the same framing on both servers, but only etcd's content is a bbolt database", async () => {
      const lines = (await (await post("snapshot")).text()).trim().split("\n");
      const results = lines.map((line) => (JSON.parse(line) as { result: { blob: string } }).result);
      const file = Buffer.concat(results.map(({ blob }) => Buffer.from(blob, "base64")));
      assert.equal(file.length % 512, 32);
      const blob = createHash("sha256").update(file.subarray(0, -32)).digest("base64");
      assert.deepEqual(results.at(-1), { blob, version: "3.7.0" });

      const path = `${cluster.member(0).settings.dataDir}.db`;
      writeFileSync(path, file);
      if (target === "quorate") assert.equal((await verifySnapshot(path)).revision, 1);
      else await assert.rejects(verifySnapshot(path), /bbolt.*run quorate backup/);
    });
  });
}
