/** The cost of a search by labels on etcd, whose version 3.7 omits the lease from a read of only keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, NonRetryableError } from "../../../src/index.ts";
import { countKeysRead } from "../../jobs/program.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { ETCD_TARGETS, missingTarget } from "../../support/target.ts";

const FINISHED = 300;
const labels = { tenant: "acme" };
const PATIENT = { timeoutMs: 120_000, connectTimeoutMs: 120_000, sessionTtlMs: 120_000 };

for (const target of ETCD_TARGETS) {
  test(`a search by label reads no done task on ${target}`, { skip: missingTarget(target) }, async (t) => {
    const cluster = await ClusterUnderTest.start({ size: 1, target });
    t.after(() => cluster.stop());
    await using q = await connect(cluster.endpoints, PATIENT);
    const type = q.tasks.define("t", (n) => (n === 0 ? Promise.reject(new NonRetryableError("no")) : null));
    const worker = type.start({ concurrency: 100 }).on("failed", () => undefined);
    const handles = await type.submitAll(Array.from({ length: FINISHED }, (_, input) => ({ input, labels })));
    await Promise.allSettled(handles.map((handle) => handle.result()));
    await worker.drain();
    await type.submit(1, { labels });

    await using reader = await connect(cluster.endpoints, PATIENT);
    const cost = countKeysRead(reader.store as never);
    for (const [search, maxKeys] of [
      [() => reader.tasks.count({ labels, state: "failed" }), 20],
      // These read the entries, but not the records: once to count, and once for each of the cancellation's passes.
      [() => reader.tasks.count({ labels, state: "waiting" }), FINISHED + 20],
      [() => reader.tasks.cancelAll({ labels }), 2 * FINISHED + 40],
    ] as const) {
      cost.keys = 0;
      assert.equal(await search(), 1);
      assert.ok(cost.keys <= maxKeys, `read ${cost.keys} keys instead of at most ${maxKeys}`);
    }
  });
}
