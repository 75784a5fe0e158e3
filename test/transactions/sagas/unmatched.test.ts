/** Tests sagas whose steps no running definition has. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { saga } from "../../../src/transactions/saga/plan.ts";

const emitWarning = mock.method(process, "emitWarning", () => undefined);
const AUDIT = { by: "operator", reason: "done manually" };
let types = 0;

/**
 * Stops the process that runs saga "1" after its step b. In a list of steps, "!" is the pivot, and an upper-case step has
 * no compensation.
 */
async function strand(steps = "a b c") {
  const world = new MemoryWorld();
  const name = `order${++types}`;
  const calls = [];
  const client = () => new Quorate(world.client().store, { sessionTtlMs: 4_000 });
  const define = (list, options, q = client()) => {
    const plan = list.split(" ").reduce((before, word) => {
      const step = word.toLowerCase();
      const run = async () => {
        calls.push(step);
        await new Promise((resolve) => q.store.clock.after(1_000, resolve));
        return step;
      };
      const compensate = (_, { output }) => void calls.push(`undo ${output}`);
      return word === "!" ? before.pivot() : before.step(step, word === step ? { run, compensate } : { run });
    }, saga());
    return q.sagas.define(name, plan, options);
  };
  const old = define(steps);
  await world.runUntil(old.start(null, { id: "1" }));
  await world.advance(1_500);
  await world.runUntil(old.close());
  assert.deepEqual(calls.splice(0), ["a", "b"]);
  const type = client().sagas.type(name);
  const order = type.handle("1");
  return {
    world,
    name,
    calls,
    client,
    define,
    type,
    order,
    status: () => world.runUntil(order.status()),
    skip: (step) => world.runUntil(type.operations.skip("1", step, AUDIT)),
    list: async (state) =>
      (await world.runUntil(Array.fromAsync(type.operations.list({ states: [state] })))).map(({ id }) => id),
    warnings: () => emitWarning.mock.calls.filter((call) => call.arguments[0].includes(`"${name}"`)).length,
  };
}

for (const [steps, mismatch] of [
  ["a b c d", /one has \[a,b,c,d\] \(added d\)/],
  ["a b", /removed c/],
  ["a b x", /added x; removed c/],
  ["b a c", /the order, grouping or pivot changed/],
  [null, /no running process defines/],
]) {
  test(`a saga is stuck while the definition has the steps ${steps}, and resumes when its own returns`, async () => {
    const { world, calls, define, type, order, status, list, warnings } = await strand();
    if (steps !== null) define(steps);
    const result = order.result();
    await world.advance(20_000);
    assert.equal(warnings(), 1);
    const { state, reason, unmatched } = await status();
    assert.deepEqual([state, unmatched, await list("stuck"), await list("running")], ["stuck", true, ["1"], []]);
    assert.match(reason, mismatch);
    assert.match(reason, /run a definition with the steps \[a,b,c\], or cancel\(\)/);
    await assert.rejects(world.runUntil(type.operations.retry("1", AUDIT)), { code: "SAGA_STUCK" });
    define("a b c");
    assert.deepEqual(await world.runUntil(result), { a: "a", b: "b", c: "c" });
    assert.deepEqual([calls, warnings(), await list("stuck")], [["c"], 1, []]);
  });

  if (steps === null) continue;
  test(`a definition with the steps ${steps} compensates a cancelled saga by name, in the saga's order`, async () => {
    const { world, calls, define, order } = await strand();
    define(steps);
    await world.advance(10_000);
    assert.equal(await world.runUntil(order.cancel({ reason: "deployed" })), true);
    await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED", message: /deployed/ });
    assert.deepEqual(calls, ["undo b", "undo a"]);
  });
}

for (const registers of [true, false]) {
  test(`a busy matching process keeps its sagas during a rolling deploy (registered: ${registers})`, async () => {
    const { world, name, calls, client, define, type, list, warnings } = await strand();
    const old = define("a b c", { concurrency: 1 });
    const started = await world.runUntil(Promise.all(["2", "3", "4", "5"].map((id) => old.start(null, { id }))));
    // A registration can fail, and is retried only after a backoff.
    if (!registers) await world.runUntil(client().kv.delete({ prefix: `saga/${name}//d/` }));
    define("x y");
    await world.advance(4_000);
    assert.equal(await world.runUntil(type.handle("1").cancel()), true);
    for (let second = 0; second < 10; second++) {
      await world.advance(1_000);
      assert.deepEqual(await list("stuck"), []);
    }
    await world.runUntil(Promise.all(started.map((handle) => handle.result())));
    assert.equal(warnings(), 0);
    assert.ok(calls.includes("undo a"));
  });
}

test("a definition registers again after losing its session", async () => {
  const { world, name, client, define } = await strand();
  const q = client();
  define("x", {}, q);
  const registrations = () => world.runUntil(Array.fromAsync(q.kv.range({ prefix: `saga/${name}//d/` })));
  await world.advance(1_000);
  await world.runUntil(q.store.revokeLease((await registrations())[0].lease));
  await world.advance(10_000);
  assert.equal((await registrations()).length, 1);
});

for (const steps of ["x b c", "A b", "b ! A"]) {
  test(`a compensation that the steps ${steps} lack is left to an operator`, async () => {
    const { world, calls, define, order, status, skip } = await strand();
    define(steps);
    await world.runUntil(order.cancel());
    await assert.rejects(world.runUntil(order.result()), { code: "SAGA_STUCK", message: /no compensation for a/ });
    assert.deepEqual(calls, ["undo b"]);
    await skip("a");
    await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED" });
    assert.equal((await status()).audit[0].step, "a");
  });
}

test("a missing compensation can be retried with the saga's own definition", async () => {
  const { world, calls, define, type, order } = await strand();
  define("a c");
  await world.runUntil(order.cancel());
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_STUCK" });
  define("a b c");
  await world.runUntil(type.operations.retry("1", AUDIT));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED" });
  assert.deepEqual(calls, ["undo b", "undo a"]);
});

test("a removed step that never had a compensation needs no operator", async () => {
  const { world, calls, define, order } = await strand("a B c");
  define("a c");
  await world.runUntil(order.cancel());
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED" });
  assert.deepEqual(calls, ["undo a"]);
});

test("without any definition, an operator ends a cancelled saga by skipping its compensations", async () => {
  const { world, name, client, order, status, skip, warnings } = await strand();
  const q = client();
  q.sagas.define("renamed", saga().step("a", { run: () => 1 }));
  await world.advance(10_000);
  assert.equal(warnings(), 1);
  await assert.rejects(skip("b"), /cancel\(\) it first/);
  assert.equal(await world.runUntil(order.cancel()), true);
  assert.match((await status()).reason, /compensate these steps manually and skip\(\) each: b, a$/);
  await assert.rejects(skip("c"), /specify b or a/);
  await skip("b");
  assert.match((await status()).reason, /each: a$/);
  await skip("a");
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED", message: /it was cancelled/ });
  const kept = await world.runUntil(Array.fromAsync(q.kv.range({ prefix: `saga/${name}/` })));
  assert.deepEqual(
    kept.map(({ key, lease }) => [key, lease > 0n]),
    [[`saga/${name}//r/1`, true]],
  );
});

test("without any definition, cancelling a saga that has not begun ends it", async () => {
  const { world, type } = await strand();
  const order = await world.runUntil(type.start(null));
  assert.equal((await world.runUntil(order.status())).state, "running");
  assert.equal(await world.runUntil(order.cancel()), true);
  assert.equal((await world.runUntil(order.status())).state, "compensated");
});

test("a saga past its pivot cannot be cancelled, and an operator completes it", async () => {
  const { world, calls, define, order, status, skip } = await strand("a ! B C D");
  define("a b");
  await world.advance(10_000);
  assert.equal(await world.runUntil(order.cancel()), false);
  assert.match((await status()).reason, /past its pivot: c, d$/);
  await skip("c");
  await skip("d");
  assert.deepEqual(await world.runUntil(order.result()), { a: "a", b: "b", c: null, d: null });
  assert.deepEqual(calls, []);
});

test("a saga that was started without its definition is reported and compensated after a deploy", async () => {
  const { world, calls, define, type, warnings } = await strand();
  const old = define("a b c");
  await world.advance(2_000);
  const order = await world.runUntil(type.start(null));
  await world.advance(1_500);
  await world.runUntil(old.close());
  define("a b");
  await world.advance(10_000);
  assert.equal(warnings(), 1);
  assert.equal(await world.runUntil(order.cancel()), true);
  await world.advance(10_000);
  assert.equal((await world.runUntil(order.status())).state, "compensated");
  assert.deepEqual(calls, ["c", "a", "b", "undo b", "undo a"]);
});

test("the sagas that wait for a busy process without a registration are read without delay", async () => {
  const { world, name, client, define, type } = await strand();
  const old = define("a b c", { concurrency: 1 });
  await world.runUntil(Promise.all(["2", "3", "4", "5"].map((id) => old.start(null, { id }))));
  const q = client();
  await world.runUntil(q.kv.delete({ prefix: `saga/${name}//d/` }));
  await world.advance(4_500);
  const before = q.store.clock.now();
  assert.equal((await world.runUntil(type.handle("5").status())).state, "running");
  assert.ok(q.store.clock.now() - before < 50);
});

test("calls that wait for results share their checks for a definition", async (t) => {
  const { world, name, client, warnings } = await strand();
  const q = client();
  const type = q.sagas.type(name);
  const orders = await world.runUntil(Promise.all(Array.from({ length: 50 }, () => type.start(null))));
  for (const order of orders) void order.result();
  await world.advance(1_000);
  const txn = t.mock.method(q.store, "txn");
  await world.advance(20_000);
  assert.equal(warnings(), 1);
  assert.ok(txn.mock.callCount() <= 10, `${txn.mock.callCount()} requests`);
});
