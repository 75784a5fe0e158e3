/** A dependant gets the outcomes of dependencies that have expired, and its copies of them do not outlast it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { prefixRange, putOp, rangeRequest } from "../../src/client/kv/requests.ts";
import { footprintOf } from "../../src/client/session/write-footprint.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { importRelease, skip } from "../upgrades/stored-by-0.10/release.ts";

const EXPIRED_MS = 90_000;
const SWEPT_MS = 1_300_000;
const summary = async (_, task) => (await task.dependencies()).map((each) => each.result ?? each.reason ?? each.state);

function setUp() {
  const world = new MemoryWorld();
  const run = (promise) => world.runUntil(promise);
  const q = new Quorate(world.client().store);
  const produce = (input) => (input === "fail" ? Promise.reject(new Error("broken")) : input);
  const source = q.tasks.define("source", produce, { keepMs: 1_000, attempts: 1 });
  source.start().on("failed", () => undefined);
  const start = (handler = summary, client = new Quorate(world.client().store)) =>
    client.tasks
      .define("report", handler, { attempts: 1 })
      .start()
      .on("failed", () => undefined);
  const copies = async () => {
    const request = rangeRequest("task/report//", { rangeEnd: "task/report/0", keysOnly: true });
    const paths = (await run(q.store.range(request))).kvs.map(({ key }) => key.slice("task/report//".length));
    return paths.filter((path) => /^(outcomes|results)/.test(path));
  };
  const submit = (input, options) => run(source.submit(input, options));
  const report = (after, options) => run(q.tasks.type("report").submit(null, { after, ...options }));
  return { world, q, run, start, copies, submit, report };
}

for (const [title, value, isShared] of [
  ["a date", new Date(1), false],
  ["64 bytes", "x".repeat(62), false],
  ["65 bytes", "x".repeat(63), true],
  ["a map with types", new Map([["é".repeat(100), [new Date(1), 2n]]]), true],
  ["2 kB", "x".repeat(2_000), true],
  ["several chunks", "é".repeat(800_000), true],
] as const) {
  test(`an expired result of ${title} reaches its dependants after a deploy`, async () => {
    const { world, run, start, copies, submit, report } = setUp();
    const worker = start();
    const after = [await submit(value), await submit("late", { delayMs: 2 * EXPIRED_MS })];
    const reports = [await report(after), await report(after, { join: "settled" })];
    await world.advance(5_000);
    await run(worker.drain());
    await world.advance(EXPIRED_MS);
    await assert.rejects(run(after[0].status()), { code: "TASK_UNKNOWN" });
    assert.equal((await copies()).filter((path) => path.startsWith("results-used/")).length, Number(isShared));
    start();
    await assert.rejects(run((await report(after)).result()), /no longer exists/);
    for (const each of reports) assert.deepEqual(await run(each.result()), [value, "late"]);
    if (isShared) await world.advance(SWEPT_MS);
    assert.deepEqual(await copies(), []);
  });
}

test("a join of many tasks gets cancellations that have expired, and no failures", async () => {
  const { run, start, submit, report } = setUp();
  start();
  const after = [await submit("fail"), await submit(0, { delayMs: 60_000 })];
  await run(after[1].cancel());
  const numbers = Array.from({ length: 70 }, (_, at) => at);
  for (const number of numbers) after.push(await submit(number));
  const handle = await report(after, { join: "settled", delayMs: EXPIRED_MS });
  assert.deepEqual(await run(handle.result()), ["unknown", "cancelled", ...numbers]);
});

test("a dependant sees a failure that still exists, but none that a retry has outdated", async () => {
  const { world, q, run, start, submit, report } = setUp();
  let isBroken = true;
  const pay = () => (isBroken ? Promise.reject(new Error("broken")) : "paid");
  const payout = q.tasks.define("payout", pay, { attempts: 1 });
  payout.start().on("failed", () => undefined);
  start();
  const after = await run(payout.submitAll([{ input: null }, { input: null }, { input: null }]));
  const handle = await report([...after, await submit("late", { delayMs: 20_000 })], { join: "settled" });
  await world.advance(5_000);
  isBroken = false;
  for (const task of after.slice(1)) await run(task.retry().then(() => task.result()));
  await run(after[2].remove());
  assert.deepEqual(await run(handle.result()), ["Error: broken", "paid", "unknown", "late"]);
});

test("a stored copy of a failure is ignored", async () => {
  const { world, q, run, start, copies, submit, report } = setUp();
  start();
  const handle = await report([await submit("fail", { id: "a" }), await submit(1)], {
    join: "settled",
    delayMs: EXPIRED_MS,
  });
  await world.advance(5_000);
  const [success, ...others] = await copies();
  assert.deepEqual(others, []);
  const key = `task/report//${success.replace("0001.done", "0000.other")}`;
  const put = putOp(key, 'source/a/00000000000009 {"state":"failed","reason":"Error: broken","attempts":1}');
  await run(q.store.txn({ compare: [], success: [put], failure: [] }));
  assert.equal((await copies()).length, 2);
  assert.deepEqual(await run(handle.result()), ["unknown", 1]);
  assert.deepEqual(await copies(), []);
});

test("a shared result lasts until its last dependant ends, and is not that of a later task with its ID", async () => {
  const { world, run, start, copies, submit, report } = setUp();
  start();
  const [first, second] = ["1".repeat(100), "2".repeat(100)];
  const source = await submit(first, { id: "a" });
  const [early, late] = [await report([source]), await report([source], { delayMs: 2 * SWEPT_MS })];
  assert.deepEqual(await run(early.result()), [first]);
  await world.advance(EXPIRED_MS);
  const reused = await report([await submit(second, { id: "a" })], { delayMs: EXPIRED_MS });
  assert.deepEqual(await run(reused.result()), [second]);
  await world.advance(2 * SWEPT_MS);
  assert.deepEqual(await run(late.result()), [first]);
  await world.advance(SWEPT_MS);
  assert.deepEqual(await copies(), []);
});

for (const isLate of [false, true]) {
  test(`40 tasks after the same 40 share commits and results${isLate ? ", if their worker starts late" : ""}`, async () => {
    const { world, q, run, start } = setUp();
    const results = Array.from({ length: 40 }, (_, at) => String(at).padEnd(800));
    const extract = q.tasks.define("extract", (input) => input);
    const after = await run(extract.submitAll(results.map((input, at) => ({ input, delayMs: 1_000 * (at + 1) }))));
    const items = results.map(() => ({ input: null, after, delayMs: EXPIRED_MS }));
    const reports = await run(q.tasks.type("report").submitAll(items));
    const read = (prefix) => run(q.store.range(rangeRequest(prefix, { rangeEnd: prefixRange(prefix).rangeEnd })));
    extract.start();
    if (isLate) await world.advance(45_000);
    start();
    await world.advance(45_000);
    const [edges, shared] = [(await read("task/report//outcomes/")).kvs, (await read("task/report//results/")).kvs];
    assert.deepEqual([edges.length, shared.length], [1_600, 40]);
    assert.ok(edges.every(({ value }) => value.length < 150));
    const commits = new Set([...edges, ...shared].map(({ modRevision }) => modRevision)).size;
    assert.ok(commits <= 3 * after.length, `${commits} commits`);
    for (const task of after) await run(task.remove());
    for (const each of reports) assert.deepEqual(await run(each.result()), results);
  });
}

test("a result stays in each copy if the store refuses the key that would share it", async () => {
  const { world, run, start, copies, submit, report } = setUp();
  const { store } = world.client();
  const txn = store.txn.bind(store);
  const tooLong = new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, "the key is too long");
  store.txn = (request, options) =>
    footprintOf(request).keys.join().includes("//results-used/") ? Promise.reject(tooLong) : txn(request, options);
  start(summary, new Quorate(store));
  const handle = await report([await submit("x".repeat(100))], { delayMs: EXPIRED_MS });
  assert.deepEqual(await run(handle.result()), ["x".repeat(100)]);
  assert.deepEqual(await copies(), []);
});

test("outcomes outlast sweeps, a continuation, a failure and the reuse of an ID, until the task is removed", async () => {
  const { world, run, start, copies, submit, report } = setUp();
  const [large, seen] = ["x".repeat(2_000), []];
  start(async (input, task) => {
    if (input === null) await task.continueWith(1);
    seen.push(await summary(input, task));
    throw new Error("down");
  });
  const handle = await report([await submit(large, { id: "a" }), await submit("small", { id: "b" })]);
  await assert.rejects(run(handle.result()), /down/);
  await world.advance(SWEPT_MS);
  await submit("later", { id: "a" });
  await run(handle.retry());
  await assert.rejects(run(handle.result()), /down/);
  assert.deepEqual(seen, [
    [large, "small"],
    [large, "small"],
  ]);
  await run(handle.remove());
  assert.ok((await copies()).every((path) => path.startsWith("results")));
});

test("a task that a dependency has failed can be retried after the others have expired", async () => {
  const { world, run, start, submit, report } = setUp();
  start();
  const handle = await report([await submit("early"), await submit("fail", { id: "a", delayMs: 5_000 })]);
  await assert.rejects(run(handle.result()), /broken/);
  await world.advance(EXPIRED_MS);
  await submit("repaired", { id: "a" });
  await run(handle.retry());
  assert.deepEqual(await run(handle.result()), ["early", "repaired"]);
});

test("a later task with the same ID ignores the copies that 0.10 has left, and a sweep deletes them", {
  skip,
}, async () => {
  const released = await importRelease();
  const { world, run, start, copies, submit, report } = setUp();
  const worker = start();
  const handle = await report([await submit("first"), await submit("late", { delayMs: 20_000 })], { id: "r" });
  await world.advance(5_000);
  await run(worker.drain());
  const old = start(summary, new released.Quorate(world.client().store, { defaults: "0.8" }));
  assert.deepEqual(await run(handle.result()), ["first", "late"]);
  await run(old.drain());
  assert.equal((await copies()).length, 1);
  await run(handle.remove());
  const later = await report([await submit("second")], { id: "r" });
  const last = start();
  assert.deepEqual(await run(later.result()), ["second"]);
  assert.deepEqual(await copies(), []);

  await report([await submit("first"), await submit("late", { delayMs: 20_000 })], { id: "s" });
  await world.advance(5_000);
  await run(last.drain());
  await run(new released.Quorate(world.client().store).tasks.type("report").handle("s").cancel());
  assert.equal((await copies()).length, 1);
  start();
  await world.advance(SWEPT_MS / 2);
  assert.deepEqual(await copies(), []);
});
