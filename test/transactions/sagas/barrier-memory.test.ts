/** A compensation that finds no row of its step, in a saga that is older than the barrier's memory. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { refused, saga, storeBarrier } from "../../../src/core.ts";
import { TransactionWorld } from "../coordinator/world.ts";

const KEEP_MS = 10_000;
const FORGOTTEN = { code: "STEP_REFUSED", message: /older than the barrier's memory/ };

function setUp() {
  const world = new TransactionWorld();
  const { q, store } = world.startProcess();
  return { world, q, clock: store.clock, barrier: storeBarrier(q.kv, "bank", { keepMs: KEEP_MS }) };
}

test("the saga stays stuck and says why, until an operator skips the compensation", async () => {
  const { world, q, barrier } = setUp();
  let isDown = true;
  const debit = {
    run: (_, { key }) => barrier.once(key, () => undefined),
    compensate: (_, { key }) => (isDown ? Promise.reject(refused("down")) : barrier.once(key, assert.fail)),
  };
  const plan = saga()
    .step("debit", debit)
    .step("ship", { run: () => Promise.reject(refused("sold out")) });
  const orders = q.sagas.define("shop/order", plan);
  const order = await world.runUntil(orders.start(null, { id: "ada@1/2" }));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_STUCK" });
  while (world.keys("barrier/").some((key) => key.endsWith("/run"))) await world.advance(KEEP_MS);
  isDown = false;
  const operator = { by: "operator", reason: "checked" };
  await world.runUntil(orders.operations.retry(order.id, operator));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_STUCK", message: FORGOTTEN.message });
  await world.runUntil(orders.operations.skip(order.id, "debit", operator));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED" });
});

test("late steps, remembered steps, young sagas and keys without a start time are not refused", async () => {
  const { world, clock, barrier } = setUp();
  const call = async (key) => (await world.runUntil(barrier.once(key, () => undefined))).did;
  const old = Math.round(clock.wallClock());
  assert.equal(await call(`saga/order/1@${old}/early/compensate`), "empty");
  await world.advance(KEEP_MS + 1);
  await assert.rejects(call(`saga/order/1@${old}/pay/compensate`), FORGOTTEN);
  await assert.rejects(call(`tcc/trip/1@${old}/hotel/cancel`), FORGOTTEN);
  assert.equal(await call(`saga/order/1@${old}/early/compensate`), "empty");
  assert.equal(await call(`saga/order/1@${old}/pay/run`), "done");
  assert.equal(await call(`saga/order/1@${old}/pay/compensate`), "done");
  assert.equal(await call(`saga/order/2@${Math.round(clock.wallClock())}/pay/compensate`), "empty");
  assert.equal(await call("saga/order/3/pay/compensate"), "empty");
});

test("a saga is judged by the keepMs under which it began, also while both settings are in use", async () => {
  const { world, q, clock, barrier: short } = setUp();
  const long = storeBarrier(q.kv, "bank", { keepMs: 100 * KEEP_MS });
  const begin = (id) => `saga/order/${id}@${Math.round(clock.wallClock())}/pay`;
  const call = async (barrier, key) => (await world.runUntil(barrier.once(key, () => undefined))).did;
  const first = begin(1);
  await call(short, `${first}/run`);
  await call(long, `${begin(2)}/run`);
  assert.equal(await call(long, `${begin(3)}/compensate`), "empty");
  await world.advance(KEEP_MS);
  const straggler = begin(4);
  await call(short, `${straggler}/run`);
  await world.advance(KEEP_MS);
  const [paid, unpaid] = [begin(5), begin(6)];
  await call(long, `${paid}/run`);
  await world.advance(10 * KEEP_MS);
  for (const saga of [first, straggler]) await assert.rejects(call(long, `${saga}/compensate`), FORGOTTEN);
  assert.equal(await call(long, `${paid}/compensate`), "done");
  assert.equal(await call(long, `${unpaid}/compensate`), "empty");
});

test("concurrent calls record their keepMs in one write, and a later use replaces its entry", async () => {
  const { world, q, clock, barrier } = setUp();
  for (const version of [1, 2]) {
    const keys = Array.from({ length: 30 }, (_, id) => `saga/order/${id}@${Math.round(clock.wallClock())}/pay/run`);
    await world.runUntil(Promise.all(keys.map((key) => barrier.once(key, () => undefined))));
    const entry = await world.runUntil(q.kv.get("barrier/bank//retention"));
    assert.deepEqual([entry.version, entry.json().length], [version, 1]);
    await world.advance(KEEP_MS);
  }
});
