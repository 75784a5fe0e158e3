import assert from "node:assert/strict";
import { test } from "node:test";
import { startDashboard } from "./fixture.ts";

test("the dashboard ranks backlogs by key, and pages through them and the overrides", async () => {
  await using d = await startDashboard();
  const type = "sync";
  const small = Array.from({ length: 1_000 }, (_, n) => `k${n}`);
  await d.q.tasks.type(type).submitAll([...small, "k5", "k5", "ü/1", "ü/1", "z"].map((key) => ({ input: null, key })));
  const rate = { limit: 5, windowMs: 1_000 };
  const changed = small.slice(0, 20);
  await Promise.all(changed.map((key) => d.call("setTaskKeyLimits", { type, key, concurrency: 2, rate, shown: {} })));
  assert.deepEqual(await d.call("setTaskKeyLimits", { type, key: "k5", rate: null, shown: { rate } }), {
    concurrency: 2,
  });
  await assert.rejects(d.call("setTaskKeyLimits", { type, key: "k5", concurrency: 0, shown: {} }), { status: 400 });
  const bothPages = async (overridden) => {
    const first = await d.call("listTaskKeys", { type, overridden });
    const second = await d.call("listTaskKeys", { type, overridden, after: first.next });
    assert.equal(second.next, null);
    return [...first.rows, ...second.rows];
  };
  const largest = await bothPages(false);
  assert.deepEqual(largest.slice(0, 2), [
    { key: "k5", backlog: 3, isLowerBound: false, concurrency: 2 },
    { key: "ü/1", backlog: 2, isLowerBound: false },
  ]);
  assert.deepEqual(
    largest.slice(25).map(({ key }) => key),
    ["k999", "z"],
  );
  assert.deepEqual(
    (await bothPages(true)).map(({ key }) => key),
    changed.toSorted(),
  );
});
