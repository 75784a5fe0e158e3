/** Groups on a real etcd, which limits the operations of a transaction, and refuses one that writes a key twice. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, NonRetryableError } from "../../src/index.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { missingTarget } from "../support/target.ts";
import { counts, itemsOf } from "../workflows/groups/fixture.ts";

const CLIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000, sessionTtlMs: 120_000 };
const DELAYED = { delayMs: 3_600_000 };

test("groups settle, yield their results, and are retried and cancelled", {
  skip: missingTarget("etcd"),
  timeout: 600_000,
}, async (t) => {
  const cluster = await ClusterUnderTest.start({ target: "etcd", size: 1 });
  t.after(() => cluster.stop());
  await using q = await connect(cluster.endpoints, CLIENT);
  const mail = q.tasks.type("mail");
  const row = q.tasks.define("row", async (input: number, task) => {
    if (input % 2 === 1) throw new NonRetryableError("it is odd");
    if (input === 0) await task.spawn("mail", mail, null, DELAYED);
    return input;
  });
  const imports = q.tasks.define("import", async (_, task) => {
    const [rows, late] = [task.group("rows", row), task.group("late", row)];
    await Promise.all([rows.add("page", () => itemsOf(0, 150)), late.add("page", () => itemsOf(0, 70, DELAYED))]);
    const { winner } = await task.race({ settled: late.settled(), limit: task.sleep("limit", 100) });
    await late.cancel();
    await task.publish("end", { winner, rows: await rows.settled(), late: await late.settled() });
    await rows.add("more", () => itemsOf(0, 3, DELAYED));
    await task.receive("never");
  });
  await using _rows = row.start({ concurrency: 16 }).on("failed", () => undefined);
  await using _imports = imports.start();
  const handle = await imports.submit(null);
  assert.deepEqual(await handle.published("end", { until: true }), {
    winner: "limit",
    rows: counts({ done: 75, failed: 75 }),
    late: counts({ cancelled: 70 }),
  });

  const rows = handle.group("rows");
  const hasCounts = (expected) =>
    eventually("the counts", async () => assert.deepEqual(await rows.counts(), counts(expected)), { withinMs: 60_000 });
  assert.equal(await rows.retryFailed({ limit: 5 }), 5);
  await hasCounts({ done: 75, failed: 75, unfinished: 3 });
  assert.equal(await row.removeFailed(), 75);
  assert.deepEqual(
    (await Array.fromAsync(rows.results())).map(({ result }) => result),
    Array.from({ length: 75 }, (_, at) => 2 * at),
  );
  await handle.cancel({ allDescendants: true });
  assert.equal(await mail.count({ state: "cancelled" }), 1);
  await hasCounts({ done: 75, failed: 75, cancelled: 3 });
});
