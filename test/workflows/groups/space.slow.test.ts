/** Groups in a store that is nearly full, and beside `keepLatest`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { storedUnder } from "../store-faults.ts";
import { counts, importRows, itemsOf, setUp } from "./fixture.ts";

const QUOTA = 4 << 20;
const ROW = "x".repeat(20_000);
const rowsOf = (length) => Array.from({ length }, () => ({ input: ROW }));

/** Gives a client's store a quota, of which other data takes `otherShare`. */
function withQuota(world, client, otherShare = 0) {
  const seen = { checks: 0, share: 0 };
  const sizeOf = ({ key, value }) => key.length + value.length + 128;
  const status = async () => {
    const sizeBytes = storedUnder(world, "task/").reduce((sum, kv) => sum + sizeOf(kv), otherShare * QUOTA);
    Object.assign(seen, { checks: seen.checks + 1, share: Math.max(seen.share, sizeBytes / QUOTA) });
    return { sizeBytes, quotaBytes: QUOTA, isEtcd: false };
  };
  client.store.quota = { status, onWrite: () => undefined };
  return { client, seen };
}

const large = async (_, task, rows, { row }) => {
  // The members of the second group are queued behind those of the first.
  for (const group of [rows, task.group("others", row)]) {
    for (let page = 0; page < 15; page++) await group.add("page", () => rowsOf(10));
  }
  return [await rows.settled(), await task.group("others", row).settled()];
};

for (const parentOptions of [{}, { runMs: 8_000, attempts: 1 }]) {
  test(`groups that exceed the quota wait for their members, with ${JSON.stringify(parentOptions)}`, async () => {
    const { run, world, connect, startParent, startRows, submit } = setUp(large, { parentOptions });
    const { client, seen } = withQuota(world, connect());
    startParent(client);
    startRows({ ms: 300, concurrency: 1 });
    assert.deepEqual(await run((await submit()).result()), [counts({ done: 150 }), counts({ done: 150 })]);
    assert.ok(seen.share > 0.7 && seen.share < 0.85, String(seen.share));
  });
}

test("an add stops waiting after 5 s in which no member has finished, and waits again once one has", async () => {
  const parent = async (_, task, rows) => {
    await rows.add("first", () => rowsOf(20));
    await task.step("hold", () => next.promise);
    await rows.add("second", () => rowsOf(20));
  };
  const next = Promise.withResolvers<void>();
  const { world, connect, startParent, startRows, submit, countsOf } = setUp(parent);
  startParent(withQuota(world, connect(), 0.72).client);
  const task = await submit();
  await world.advance(3_000);
  assert.ok((await countsOf(task)).total < 20);
  await world.advance(2_000);
  assert.equal((await countsOf(task)).total, 20);
  startRows({ ms: 1_000, concurrency: 1 });
  await world.advance(1_500);
  next.resolve();
  await world.advance(10_000);
  assert.ok((await countsOf(task)).total < 30);
  await world.advance(60_000);
  assert.deepEqual(await countsOf(task), counts({ done: 40 }));
});

test("a small group neither waits in a store that is nearly full, nor asks for its size", async () => {
  const { world, connect, startParent, submit, countsOf } = setUp();
  const { client, seen } = withQuota(world, connect(), 0.8);
  startParent(client);
  const task = await submit({ pages: 2, size: 20 });
  assert.deepEqual([await countsOf(task), seen.checks], [counts({ unfinished: 40 }), 0]);
});

test("an add proceeds if the size of the store cannot be read", async () => {
  const { connect, startParent, submit, countsOf } = setUp((_, __, rows) => rows.add("page", () => itemsOf(0, 500)));
  const client = connect();
  client.store.quota = { status: () => Promise.reject(new Error("it is denied")), onWrite: () => undefined };
  startParent(client);
  assert.deepEqual(await countsOf(await submit()), counts({ unfinished: 500 }));
});

test("keepLatest keeps the failed members until their parent has ended, but not the done ones", async () => {
  const parent = async (input, task, rows) => [await importRows(input, task, rows), await task.receive("go")];
  const { run, world, startParent, startRows, submit, broken, row } = setUp(parent, {
    rowOptions: { keepLatest: { failed: 1, done: 1 } },
  });
  for (const input of [0, 1, 2, 3]) broken.add(input);
  startParent();
  startRows();
  const task = await submit();
  const kept = async () => {
    await world.advance(300_000);
    const { failed, done } = await run(row.counts());
    return { failed, done };
  };
  assert.deepEqual(await kept(), { failed: 4, done: 1 });
  await run(task.send("go", true));
  assert.deepEqual(await kept(), { failed: 1, done: 1 });
});
