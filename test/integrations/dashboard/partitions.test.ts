import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { getLock, listLocks } from "../../../src/dashboard/server/routes/locks.ts";
import { addClient } from "../../jobs/program.ts";

test("the dashboard pages through partitions, unowned ones first", async () => {
  const world = new MemoryWorld();
  const [{ q, sleep }, other] = [addClient(world), addClient(world)];
  const context = { q, call: { signal: new AbortController().signal, timeoutMs: 10_000 }, connection: undefined };
  const page = async (name, offset = 0) =>
    (await getLock.run({ kind: "partitions", name, offset }, context)).partitions?.page;
  const scenario = async () => {
    const holds = new Map();
    void other.q
      .partitions("é", { count: 66 })
      .own(({ partition, hold }) => holds.set(partition, hold), { value: "ü 1", instanceId: "pod ü" });
    await sleep(1_000);
    other.process.kill();
    await q.kv.delete("partitions/é//owner/65");
    await q.kv.put("partitions/other//key", "");
    const { rows } = await listLocks.run({ kind: "partitions" }, context);
    assert.deepEqual(
      rows.map((row) => row.partitions),
      [{ name: "é", count: 66, unowned: 1, members: 1 }],
    );
    const [first, last] = [await page("é"), await page("é", 64)];
    const { fence, session } = holds.get(0);
    assert.deepEqual(first?.rows.slice(0, 2), [
      { partition: 65, owner: null },
      {
        partition: 0,
        owner: { value: "ü 1", instanceId: "pod ü", fence: String(fence), lease: session.id.toString(16) },
      },
    ]);
    assert.deepEqual([first?.next, last?.rows.map((row) => row.partition), last?.next], [64, [63, 64], null]);
    const key = "zoë @ home";
    const found = (await getLock.run({ kind: "partitions", name: "é", key }, context)).partitions?.page;
    assert.deepEqual(
      found?.rows.map(({ partition, owner }) => [partition, owner?.instanceId]),
      [[q.partitions("é", { count: 66 }).partitionOf(key), "pod ü"]],
    );
    await assert.rejects(page("other"), { status: 404 });
  };
  await world.runUntil(scenario());
});
