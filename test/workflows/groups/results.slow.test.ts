/** `results()` yields the result of every done member, or throws. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../../src/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { importRows, itemsOf, setUp } from "./fixture.ts";

const EXPIRED = { code: "TASK_UNKNOWN", message: /the group "rows" are incomplete.*keepMs.*"row"/ };
const valuesOf = async (group) => (await Array.fromAsync(group.results())).map(({ result }) => result);

async function finished({ size, fails = (_) => false, resultOf = (input) => input, rowOptions = {} }) {
  const tools = setUp(importRows, { rowOptions });
  const handler = (input) => {
    if (fails(input)) throw new NonRetryableError("it is broken");
    return resultOf(input);
  };
  tools.row.work(handler, { concurrency: 16 }).on("failed", () => undefined);
  tools.startParent();
  const task = await tools.submit({ size });
  await tools.run(task.result());
  const members = await tools.run(Array.fromAsync(task.group("rows").list()));
  return { ...tools, task, group: task.group("rows"), ids: members.map(({ id }) => id) };
}

test("it yields the done members in the order of adding, although the failed ones have expired", async () => {
  const rowOptions = { keepMsByState: { failed: 5_000 } };
  const { run, world, group, ids, row } = await finished({ size: 301, fails: (input) => input % 2 === 0, rowOptions });
  const expected = ids.map((id, result) => ({ id, result })).filter(({ result }) => result % 2 === 1);
  assert.deepEqual(await run(Array.fromAsync(group.results())), expected);
  await world.advance(120_000);
  assert.equal(await run(row.count({ state: "failed" })), 0);
  assert.deepEqual(await run(Array.fromAsync(group.results())), expected);
});

for (const missing of [0, 32, 50, 99]) {
  test(`it throws if the done member ${missing} of 100 is gone`, async () => {
    const { run, group, ids, row } = await finished({ size: 100, fails: (input) => input === 49 });
    for (const at of [49, missing]) await run(row.handle(ids[at]).remove());
    await assert.rejects(run(valuesOf(group)), EXPIRED);
  });
}

test("it throws if the members expire while it reads them, and afterwards", async () => {
  const { run, world, group } = await finished({ size: 100, rowOptions: { keepMs: 5_000 } });
  const results = group.results();
  await run(results.next());
  await world.advance(120_000);
  await assert.rejects(run(Array.fromAsync(results)), EXPIRED);
  await assert.rejects(run(valuesOf(group)), EXPIRED);
});

test("a concurrent retry neither hides a done member nor looks like an expiry", async () => {
  const broken = new Set([1, 90]);
  const { run, world, group } = await finished({ size: 100, fails: (input) => broken.has(input) });
  const results = group.results();
  await run(results.next());
  broken.clear();
  await run(group.retryFailed());
  await world.advance(1_000);
  assert.equal((await run(Array.fromAsync(results))).length, 98);
  assert.equal((await run(valuesOf(group))).length, 100);
});

test("it decodes large, typed and encrypted results", async () => {
  const values = ["x".repeat(2 << 20), new Date(5), 7n];
  const codec = encrypted({ keys: [{ id: "k", secret: new Uint8Array(32).fill(7) }] });
  for (const rowOptions of [{}, { codec }]) {
    const { run, group } = await finished({ size: 3, resultOf: (input) => values[input], rowOptions });
    assert.deepEqual(await run(valuesOf(group)), values);
  }
});

test("it throws for a result that was not stored", async () => {
  const { run, group } = await finished({ size: 1, resultOf: () => "x".repeat(20 << 20) });
  await assert.rejects(run(valuesOf(group)), { code: "RESULT_NOT_STORED" });
});

test("the parent reads them inside a step, and is refused outside", async () => {
  const parent = async (_, task, rows) => {
    const before = await task.step("before", () => valuesOf(rows));
    await rows.add("page", () => itemsOf(1, 3));
    await rows.settled();
    const inside = task.step("inside", () => valuesOf(rows));
    const outside = await valuesOf(rows).catch(({ code, message }) => `${code} ${message}`);
    return { before, inside: await inside, outside };
  };
  const { run, startParent, submit, row, imports } = setUp(parent);
  row.work((input) => 2 * input);
  startParent();
  const task = await submit();
  const { outside, ...read } = await run(task.result());
  assert.deepEqual(read, { before: [], inside: [2, 4, 6] });
  assert.match(outside, /^INVALID_ARGUMENT group\.results: .*inside task\.step\(\)/);
  assert.deepEqual(await run(valuesOf(task.group("other"))), []);
  await assert.rejects(run(valuesOf(imports.handle("none").group("rows"))), { code: "TASK_UNKNOWN" });
});

test("large results share requests, also among small ones and one in chunks", async (t) => {
  const resultOf = (input) => `${input}`.padEnd(input === 100 ? 2 << 20 : input % 7 === 0 ? 5 : 1_200);
  const { run, group, store } = await finished({ size: 300, resultOf });
  const { mock } = t.mock.method(store, "range");
  assert.deepEqual(
    await run(valuesOf(group)),
    Array.from({ length: 300 }, (_, input) => resultOf(input)),
  );
  assert.ok(mock.callCount() < 30, `${mock.callCount()} reads`);
});

test("it warns of unfinished members, unless the group is cancelled", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  const warnings = () => mock.calls.map(({ arguments: [text] }) => String(text)).filter((text) => /results/.test(text));
  const parent = async (isCancelled, task, rows) => {
    await rows.add("page", () => itemsOf(1, 3));
    if (isCancelled) await rows.cancel();
    return await task.step("read", () => valuesOf(rows));
  };
  const { run, startParent, submit } = setUp(parent);
  startParent();
  assert.deepEqual([await run((await submit(true)).result()), warnings()], [[], []]);
  assert.deepEqual(await run((await submit(false)).result()), []);
  assert.match(warnings().join(), /results\(\) of the group "rows" skips the unfinished members.*settled\(\)/);
});
