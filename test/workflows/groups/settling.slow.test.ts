/** A group's counts are exact, and its parent waits until no member is unfinished. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deleteOp, putOp } from "../../../src/client/kv/requests.ts";
import { onWrite, setFull, storedUnder } from "../store-faults.ts";
import { counts, importRows, itemsOf, setUp } from "./fixture.ts";

test("the ends of members do not replay their parent, and a failure does not fail it", async () => {
  const { run, world, startParent, startRows, submit, broken, parentRuns, countsOf } = setUp();
  broken.add(3).add(12);
  startParent();
  const task = await submit({ pages: 2 });
  assert.deepEqual((await run(task.status())).waitingFor, [{ kind: "call", name: "settled: rows" }]);
  startRows({ ms: 1_000, concurrency: 1 });
  await world.advance(5_500);
  assert.deepEqual(await countsOf(task), counts({ unfinished: 15, done: 4, failed: 1 }));
  assert.deepEqual(await run(task.result()), counts({ done: 18, failed: 2 }));
  assert.equal(parentRuns.count, 2);
  const failed = await run(Array.fromAsync(task.group("rows").list({ state: "failed" })));
  assert.deepEqual(
    failed.map(({ reason }) => reason),
    ["NonRetryableError: row 3 is broken", "NonRetryableError: row 12 is broken"],
  );
  const [{ prefix, ...group }] = (await run(task.status({ details: true }))).groups;
  assert.deepEqual(group, { name: "rows", type: "row", ...counts({ done: 18, failed: 2 }) });
  assert.ok(failed[0].id.startsWith(prefix));
});

test("the parent waits for an early member that finishes last, and continues at once", async () => {
  const parent = async (_, task, rows) => {
    await rows.add("page", () => [{ input: 0, delayMs: 20_000 }, ...itemsOf(1, 5)]);
    return await rows.settled();
  };
  const { run, world, startParent, startRows, submit } = setUp(parent);
  for (const start of [startParent, startParent, startRows]) start();
  const task = await submit();
  await world.advance(18_500);
  assert.equal((await run(task.status())).stage, "suspended");
  await world.advance(1_500);
  assert.deepEqual((await run(task.status())).result, counts({ done: 6 }));
});

test("a group outlasts a continuation, and a reused task ID gets a new one", async () => {
  const parent = async (page, task, rows) => {
    await rows.add("page", () => itemsOf(page, 2));
    if (page === 1) await rows.settled();
    return page < 3 ? await task.continueWith(page + 1) : await rows.settled();
  };
  const { run, startParent, startRows, imports } = setUp(parent);
  startParent();
  startRows({ ms: 500 });
  assert.deepEqual(await run(imports.run(0, { id: "daily" })), counts({ done: 8 }));
  await run(imports.handle("daily").remove());
  assert.deepEqual(await run(imports.run(3, { id: "daily" })), counts({ done: 2 }));
});

test("a group is empty before its first add, and an unknown parent is an error", async () => {
  const { run, submit, countsOf, imports } = setUp();
  const task = await submit();
  assert.deepEqual(await countsOf(task), counts({}));
  assert.deepEqual(await run(Array.fromAsync(task.group("rows").list())), []);
  assert.equal(await run(task.group("rows").retryFailed()), 0);
  await assert.rejects(countsOf(imports.handle("none")), { code: "TASK_UNKNOWN" });
});

test("the counts outlast members that expire or are purged", async () => {
  const { run, world, startParent, startRows, submit, broken, countsOf, row } = setUp(importRows, {
    rowOptions: { keepMs: 5_000 },
  });
  broken.add(0);
  startParent();
  const task = await submit();
  assert.equal(await run(row.purge({ state: "waiting", limit: 3 })), 3);
  assert.equal(await run(row.cancelAll({ limit: 2 })), 2);
  broken.add(1).add(2).add(3).add(4).add(5).add(6).add(7).add(8).add(9);
  startRows();
  assert.deepEqual(await run(task.result()), counts({ failed: 5, cancelled: 5 }));
  await world.advance(120_000);
  assert.equal(await run(row.count()), 0);
  assert.deepEqual(await countsOf(task), counts({ failed: 5, cancelled: 5 }));
});

test("members can be purged from a full store, and are counted once it has space", async () => {
  const { run, world, startParent, submit, row } = setUp();
  startParent();
  const task = await submit({ size: 100 });
  setFull(world, true);
  assert.equal(await run(row.purge({ state: "waiting" })), 100);
  setFull(world, false);
  assert.deepEqual(await run(task.result()), counts({ cancelled: 100 }));
});

test("a worker counts the members whose end an older process has not counted", async () => {
  const { run, world, startParent, startRows, submit, broken, store } = setUp();
  broken.add(1);
  const { worker } = startParent();
  const task = await submit({ size: 3 });
  await run(worker.drain());
  const open = storedUnder(world, "task/row//members/").map(({ key }) => key);
  startRows();
  await world.advance(1_000);
  const success = [
    ...storedUnder(world, "task/row//members/").map(({ key }) => deleteOp(key)),
    ...open.map((key) => putOp(key, "")),
  ];
  await run(store.txn({ compare: [], success, failure: [] }));
  startParent();
  assert.deepEqual(await run(task.result()), counts({ done: 2, failed: 1 }));
});

test("a parent without a worker counts as ready once its group has settled", async () => {
  const { run, world, startParent, startRows, submit, imports } = setUp();
  const { worker } = startParent();
  await submit();
  await run(worker.drain());
  assert.equal((await run(imports.stages())).runnable.count, 0);
  startRows();
  await world.advance(1_000);
  assert.equal((await run(imports.stages())).runnable.count, 1);
});

test("another worker reports the end if the one that watches has died", async () => {
  for (const dead of [0, 1]) {
    const { world, run, startParent, startRows, submit } = setUp();
    const workers = [startParent(), startParent()];
    const task = await submit();
    workers[dead].process.kill();
    startRows();
    await world.advance(10_000);
    assert.deepEqual((await run(task.status())).result, counts({ done: 10 }));
  }
});

test("retryFailed repeats only the failed members, and a waiting parent waits for them", async () => {
  const parent = async (_, task, rows) => {
    await rows.add("page", () => [...itemsOf(0, 3), { input: 3, delayMs: 5_000 }]);
    return await rows.settled();
  };
  const { run, world, startParent, startRows, submit, broken, started, countsOf } = setUp(parent);
  broken.add(1).add(3);
  startParent();
  const { worker } = startRows();
  const task = await submit();
  await run(worker.drain());
  broken.delete(1);
  assert.equal(await run(task.group("rows").retryFailed()), 1);
  assert.deepEqual(await countsOf(task), counts({ unfinished: 2, done: 2 }));
  startRows();
  assert.deepEqual(await run(task.result()), counts({ done: 3, failed: 1 }));
  broken.clear();
  assert.equal(await run(task.group("rows").retryFailed()), 1);
  await world.advance(1_000);
  assert.deepEqual(await countsOf(task), counts({ done: 4 }));
  assert.deepEqual(await run(task.result()), counts({ done: 3, failed: 1 }));
  assert.deepEqual(
    started.toSorted((a, b) => a - b),
    [0, 1, 1, 2, 3, 3],
  );
});

test("a parent that fails while it waits gets the counts after its retry", async () => {
  let isBroken = true;
  const parent = async (_, task, rows) => {
    await rows.add("page", () => itemsOf(0, 2));
    const other = task
      .sleep("a while", 500)
      .then(() => task.step("other", () => assert.ok(!isBroken), { attempts: 1 }));
    return (await Promise.all([rows.settled(), other]))[0];
  };
  const { run, world, startParent, startRows, submit } = setUp(parent);
  startParent();
  const task = await submit();
  await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
  startRows();
  await world.advance(1_000);
  isBroken = false;
  await run(task.retry());
  assert.deepEqual(await run(task.result()), counts({ done: 2 }));
});

test("a task of another type with a member's ID changes no count", async () => {
  const { run, q, startParent, submit, countsOf, groupKeys } = setUp();
  startParent();
  const task = await submit({ size: 1 });
  const [{ id }] = await run(Array.fromAsync(task.group("rows").list()));
  const before = groupKeys();
  await run((await run(q.tasks.type("mail").submit(null, { id }))).cancel());
  assert.deepEqual([await countsOf(task), groupKeys()], [counts({ unfinished: 1 }), before]);
});

test("a group's keys are deleted once its parent is gone and no member is unfinished", async () => {
  const parent = (delayMs, task, rows) => rows.add("page", () => [...itemsOf(0, 600), { input: 600, delayMs }]);
  const { run, world, startParent, startRows, submit, broken, countsOf, groupKeys, imports } = setUp(parent);
  for (let row = 0; row < 600; row++) broken.add(row);
  startParent();
  startRows();
  await submit(0, { id: "kept" });
  await run((await submit(0, { id: "reused" })).remove());
  await run((await submit(1_000_000)).remove());
  await run(imports.submit(0, { id: "reused", delayMs: 10_000_000 }));
  await world.advance(700_000);
  assert.equal(groupKeys().length, 601 + 602);
  await world.advance(600_000);
  assert.equal(groupKeys().length, 601);
  assert.deepEqual(await countsOf(imports.handle("kept")), counts({ done: 1, failed: 600 }));
});

test("a caller that waits for the parent is told that the members have no worker", async (t) => {
  const emitWarning = t.mock.method(process, "emitWarning", () => undefined);
  const { world, startParent, submit } = setUp();
  startParent();
  (await submit()).result().catch(() => undefined);
  await world.advance(30_000);
  const messages = emitWarning.mock.calls.map(({ arguments: [warning] }) => String(warning));
  assert.match(messages.join("\n"), /which needs task "group:.*" of type "row".*no worker/);
});

test("a parent that races settled() with a timer writes each wait once", async () => {
  const parent = async (_, task, rows) => {
    await rows.add("page", () => itemsOf(0, 1, { delayMs: 450_000 }));
    for (;;) {
      const { winner, value } = await task.race({ settled: rows.settled(), tick: task.sleep("tick", 100_000) });
      if (winner === "settled") return value;
    }
  };
  const { run, world, connect, startParent, startRows, imports, parentRuns } = setUp(parent);
  let waits = 0;
  const task = await run(imports.submit(null));
  startRows();
  // A new worker must replay the handler.
  for (const client of Array.from({ length: 5 }, connect)) {
    const { store, worker } = startParent(client);
    onWrite(store, (writes) => {
      waits += writes.filter(({ type, key }) => type === "put" && key.includes("//g/y/")).length;
    });
    await world.advance(101_000);
    await run(worker.drain());
  }
  assert.deepEqual([(await run(task.status())).result, waits], [counts({ done: 1 }), 5]);
  assert.ok(parentRuns.count >= 5);
});
