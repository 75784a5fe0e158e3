/** The metric and the clients' warning follow the memory limit, while the status and etcd's metric keep the quota. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/api/connect.ts";
import { ClusterUnderTest } from "../support/cluster.ts";

test("a client warns before tasks fill a small heap", async (t) => {
  const env = { NODE_OPTIONS: "--max-old-space-size=64 --max-semi-space-size=8" };
  const cluster = await ClusterUnderTest.start({ size: 1, env });
  const warnings = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (...args) => void warnings.push(JSON.stringify(args)) };
  t.after(() => cluster.stop());
  await using q = await connect(cluster.endpoints, { logger, timeoutMs: 60_000 });
  const warning = () => warnings.find((text) => text.includes("QUORATE_STORAGE_QUOTA"));
  while (warning() === undefined) await q.tasks.type("mail").submit("x".repeat(50_000));
  assert.match(warning(), /% of its memory limit .*--max-old-space-size/);

  const member = cluster.member(0);
  const metrics = await (await fetch(`http://${member.endpoint}/metrics`)).text();
  const gauge = (name) => Number(new RegExp(`^${name} (.*)$`, "m").exec(metrics)?.[1]);
  const used = gauge("etcd_mvcc_db_total_size_in_bytes") / gauge("quorate_storage_limit_bytes");
  assert.ok(used >= 0.5 && used < 1, `${used}`);
  assert.equal(gauge("etcd_server_quota_backend_bytes"), 2 ** 31);
  assert.partialDeepStrictEqual(await member.client.status(), { dbSizeQuota: 2n ** 31n, dbSizeMemoryLimit: 0n });
});
