import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { QuotaStatus } from "../../src/client/connection/store.ts";
import { start } from "../../src/index.ts";
import { etcdErrors } from "../../src/shared/wire/etcd-errors.ts";
import { testCluster } from "../../src/testkit/test-cluster.ts";

const MIB = 1024 ** 2;
const inputs = (count: number) => Array.from({ length: count }, () => ({ input: "x".repeat(2_000) }));

function recorder() {
  const warnings: string[] = [];
  const ignore = () => undefined;
  const warn = (...args: unknown[]) => {
    if (JSON.stringify(args).includes("QUORATE_STORAGE_QUOTA"))
      warnings.push(args.find((arg) => typeof arg === "string") ?? "");
  };
  return { warnings, logger: { debug: ignore, info: ignore, error: ignore, warn } };
}

/** A client whose member reports the status that `writeAt` is given. */
async function scripted(t: TestContext) {
  const cluster = await testCluster({ members: 1 });
  t.after(() => cluster[Symbol.asyncDispose]());
  const { warnings, logger } = recorder();
  const q = await cluster.connect({ logger });
  assert(q.store.quota);
  const status = t.mock.method(q.store.quota, "status").mock;
  const write = async () => {
    await q.tasks.type("own").submitAll(inputs(40));
    await cluster.advance(61_000);
    return warnings.splice(0);
  };
  const writeAt = (used: number, more: Partial<QuotaStatus> = {}) => {
    status.mockImplementation(async () => ({ sizeBytes: used * MIB, quotaBytes: MIB, isEtcd: false, ...more }));
    return write();
  };
  return { cluster, q, status, write, writeAt };
}

test("finished tasks are reported with their size and remedy while writes still succeed", async (t) => {
  const dataDir = await mkdtemp(join(tmpdir(), "quorate-quota-"));
  t.after(() => rm(dataDir, { recursive: true, force: true }));
  const { warnings, logger } = recorder();
  await using q = await start({ dataDir, quotaBackendBytes: 4 * MIB, logger });
  await q.tasks.type("tiny").submit(1);
  const mail = q.tasks.define("mail", (_: string) => "sent");
  await using _worker = mail.start({ concurrency: 20 });
  while (warnings.length === 0) await Promise.all((await mail.submitAll(inputs(20))).map((task) => task.result()));
  assert.match(
    warnings.join(),
    /uses 5\d% of its quota.*task "mail" holds about (1\.9|2[.\d]*) MiB, mostly in finished.*keepLatest.*keepMs/,
  );
  assert.doesNotMatch(warnings.join(), /tiny|etcd|could not|outside/);
  await (await q.lock("a").acquire()).release();
});

test("each level is reported once, and again after usage has clearly fallen", async (t) => {
  const { writeAt } = await scripted(t);
  const reported: number[] = [];
  for (const used of [0.49, 0.5, 0.45, 0.6, 0.75, 0.95, 0.99, 0.3, 0.55])
    reported.push(...(await writeAt(used)).map(() => used));
  assert.deepEqual(reported, [0.5, 0.75, 0.95, 0.55]);
});

test("many types share one check, and an idle client makes none", async (t) => {
  const { cluster, q, status } = await scripted(t);
  for (let n = 0; n < 20; n++) await q.tasks.type(`type ${n}`).submitAll(inputs(5));
  await cluster.advance(3_600_000);
  assert.equal(status.callCount(), 1);
});

test("other clients' data is named too, unless the role cannot read it", async (t) => {
  const { cluster, q, writeAt } = await scripted(t);
  const other = await cluster.connect();
  await other.queue("orders").send("x".repeat(400_000));
  await other.topic("events").publish("x".repeat(200_000));
  assert.match((await writeAt(0.6)).join(), /queue "orders".*topic "events".*retainBytes.*task "own".*unfinished/);
  const range = q.store.range.bind(q.store);
  q.store.range = (request, options) =>
    request.key.startsWith("task/own//") ? range(request, options) : Promise.reject(etcdErrors.permissionDenied());
  assert.match((await writeAt(0.8)).join(), /NO_SPACE; task "own".*could not measure all/);
});

test("a failed check is repeated, and a denied one is not", async (t) => {
  const { status, write } = await scripted(t);
  for (const error of [etcdErrors.noLeader(), etcdErrors.permissionDenied(), etcdErrors.permissionDenied()]) {
    status.mockImplementation(() => Promise.reject(error));
    assert.deepEqual(await write(), []);
  }
  assert.equal(status.callCount(), 2);
});

test("only an etcd that reports no quota is assumed to have the default", async (t) => {
  const { writeAt } = await scripted(t);
  assert.deepEqual(await writeAt(1_500, { quotaBytes: 0 }), []);
  assert.deepEqual(await writeAt(3_000, { quotaBytes: 0, isEtcd: true }), []);
  assert.match(
    (await writeAt(1_500, { quotaBytes: 0, isEtcd: true })).join(),
    /73% of etcd's default quota.*compaction/,
  );
});
