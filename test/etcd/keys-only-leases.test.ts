/** etcd 3.7 omits the leases from a keys-only read. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { readNamed } from "../../src/client/kv/multi-read.ts";
import { namePrefix } from "../../src/client/kv/names.ts";
import { putRequest } from "../../src/client/kv/requests.ts";
import { Layout } from "../../src/client/work/queue/store/layout.ts";
import { outdatedWorkers, registryReads } from "../../src/client/work/tasks/limits/outdated-workers.ts";
import { connect } from "../../src/index.ts";
import { rangeRequest } from "../../src/shared/wire/range-request.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { ETCD_TARGETS, missingTarget } from "../support/target.ts";

for (const target of ETCD_TARGETS) {
  test(`on ${target}, a current worker is not outdated, and restored done tasks are listed`, {
    skip: missingTarget(target),
  }, async (t) => {
    const cluster = await ClusterUnderTest.start({ target, size: 1 });
    t.after(() => cluster.stop());
    await using q = await connect(cluster.endpoints, { timeoutMs: 60_000, sessionTtlMs: 300_000 });
    const task = q.tasks.define("echo", async (input) => input);
    task.start();
    await (await task.submit(1, { id: "finished" })).result();
    await task.submit(2, { id: "open", delayMs: 3_600_000 });

    const registry = await readNamed(q.store, registryReads(new Layout(namePrefix("task", "echo"), 1)), {});
    assert.equal(registry.consumers.kvs.length, 1);
    assert.deepEqual(outdatedWorkers(registry), []);

    // Restoring a backup creates each key again, with version 1.
    const { kvs } = await q.store.range(rangeRequest("\0", { rangeEnd: "\0" }));
    const record = kvs.find(({ key, version }) => key.endsWith("/finished") && version > 1);
    await q.store.deleteRange({ key: record.key, rangeEnd: "", prevKv: false });
    await q.store.put(putRequest(record.key, record.value, record.lease));
    const { tasks } = await task.page({ state: "done", order: "newest" });
    assert.deepEqual(
      tasks.map(({ id }) => id),
      ["finished"],
    );
  });
}
