/** How long finished sagas are kept, and that searches for the others do not read them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { refused, saga, tcc } from "../../../src/core.ts";
import { listStuckSagas } from "../../../src/dashboard/server/routes/transactions.ts";

const DAY_MS = 86_400_000;

for (const kind of ["sagas", "tcc"]) {
  test(`${kind}: by default an ID stays taken for a week, and then gets new keys`, async () => {
    const world = new MemoryWorld();
    const keys = [];
    const run = (_, { key }) => void keys.push(key);
    const plan =
      kind === "sagas" ? saga().step("pay", { run }) : tcc().service("pay", { try: run, confirm() {}, cancel() {} });
    const isDuplicate = async () => {
      const { store, rate } = world.client();
      // Each simulated clock starts at the same time.
      rate.wallShiftMs = world.timeline.now;
      const q = new Quorate(store);
      const handle = await world.runUntil(q[kind].define("order", plan).start(null, { id: "42" }));
      await world.runUntil(handle.result());
      await world.runUntil(q.close());
      return handle.duplicate;
    };
    assert.equal(await isDuplicate(), false);
    await world.advance(7 * DAY_MS);
    assert.equal(await isDuplicate(), true);
    await world.advance(2 * DAY_MS);
    assert.equal(await isDuplicate(), false);
    assert.equal(new Set(keys).size, 2);
  });
}

test("lists and the dashboard find unfinished sagas without reading the finished ones", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const world = new MemoryWorld();
  const { store } = world.client();
  const q = new Quorate(store);
  const ship = (input) =>
    input === "stuck" ? Promise.reject(refused("closed")) : input === "running" && new Promise(() => {});
  const plan = saga()
    .step("pay", { run: () => 1 })
    .pivot()
    .step("ship", { run: ship });
  const orders = q.sagas.define("order", plan);
  await world.runUntil((await world.runUntil(orders.start("done", { id: "done" }))).result());
  const { value } = await world.runUntil(q.kv.get("saga/order//r/done"));
  await world.runUntil(
    Promise.all(Array.from({ length: 6_000 }, (_, n) => q.kv.put(`saga/order//r/${n + 1_000}`, value))),
  );
  const states = { 0: "stuck", "2500a": "running", "4000a": "stuck", "4000b": "running", z: "stuck", zz: "running" };
  for (const [id, state] of Object.entries(states)) await world.runUntil(orders.start(state, { id }));
  await world.runUntil(q.sagas.type("undefined").start(null, { id: "unmatched" }));
  await world.advance(60_000);

  const range = t.mock.method(store, "range");
  const listed = async (type, wanted) =>
    (await world.runUntil(Array.fromAsync(q.sagas.type(type).operations.list({ states: wanted })))).map(({ id }) => id);
  assert.deepEqual(await listed("order", ["stuck"]), ["0", "4000a", "z"]);
  assert.deepEqual(await listed("order", ["running"]), ["2500a", "4000b", "zz"]);
  assert.deepEqual(await listed("order", ["running", "stuck"]), Object.keys(states));
  assert.deepEqual(await listed("undefined", ["stuck"]), ["unmatched"]);
  const { rows, next } = await world.runUntil(listStuckSagas.run({ kind: "saga" }, { q, call: {} }));
  assert.deepEqual([rows.map(({ id }) => id), next], [["0", "4000a", "z", "unmatched"], null]);
  const pages = await Promise.all(range.mock.calls.map(async ({ result }) => result));
  const read = pages.reduce((sum, { kvs }) => sum + kvs.length, 0);
  assert.ok(read < 1_500, `four searches of 6,000 sagas read ${read} keys`);
  assert.equal((await listed("order", ["done"])).length, 6_001);
});

test("the dashboard's pages have each stuck saga once", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const plan = saga()
    .step("pay", { run: () => 1 })
    .pivot()
    .step("ship", { run: () => Promise.reject(refused("closed")) });
  const names = ["a", "b", "c"].flatMap((type) => Array.from({ length: 70 }, (_, n) => [type, `é${n + 10}`]));
  for (const type of ["a", "b", "c"]) q.sagas.define(type, plan);
  await world.runUntil(Promise.all(names.map(([type, id]) => q.sagas.type(type).start(null, { id }))));
  for (const key of ["saga/aa//r/1", "saga/aa//l/%/a", "saga/ab//r/1"])
    await world.runUntil(q.kv.put(key, '{"state":"stuck"'));
  await world.advance(5_000);
  const pages = [];
  for (let cursor = ""; cursor !== null; cursor = pages.at(-1).next) {
    pages.push(await world.runUntil(listStuckSagas.run({ kind: "saga", cursor }, { q, call: {} })));
  }
  assert.equal(pages.length, 3);
  assert.deepEqual(
    pages.flatMap(({ rows }) => rows.map(({ type, id }) => [type, id])),
    names,
  );
});
