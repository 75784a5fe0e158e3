/** `result()` of a saga that runs in the caller's own process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { refused } from "../../../src/transactions/saga/errors.ts";
import { saga } from "../../../src/transactions/saga/plan.ts";
import { never } from "../coordinator/three-phase-world.ts";
import { TransactionWorld } from "../coordinator/world.ts";

/** Starts a saga of one step, which waits for `finish()` and then calls `run`. */
async function startSaga(t, run: () => unknown, plan = (step) => saga().step("a", step)) {
  const world = new TransactionWorld();
  const app = world.startProcess();
  const { promise, resolve: finish } = Promise.withResolvers<void>();
  const orders = app.q.sagas.define("order", plan({ run: () => promise.then(run), retry: { attempts: 1 } }));
  const order = await world.runUntil(orders.start(null, { id: "1" }));
  await world.advance(100);
  const spies = [t.mock.method(app.store, "range"), t.mock.method(app.store, "watch")];
  const reads = () => spies.reduce((sum, { mock }) => sum + mock.callCount(), 0);
  return { world, app, orders, order, finish, reads };
}

/** Applies the store's writes, but delays their responses until the returned function is called. */
function holdResponses(store): () => void {
  const txn = store.txn.bind(store);
  const { promise, resolve } = Promise.withResolvers<void>();
  store.txn = (request, call) => txn(request, call).finally(() => promise);
  return resolve;
}

test("it needs no read or watch, and each caller gets its own copy of what other processes read", async (t) => {
  const { world, order, finish, reads } = await startSaga(t, () => ({ items: ["é"], absent: undefined }));
  const results = Promise.all([order.result(), order.result()]);
  finish();
  const [first, second] = await world.runUntil(results);
  assert.equal(reads(), 0);
  assert.deepEqual(first, await world.runUntil(world.startProcess().q.sagas.type("order").handle("1").result()));
  assert.notEqual(first.a, second.a);
});

test("a compensated saga is reported without a read", async (t) => {
  const { world, order, finish, reads } = await startSaga(t, () => Promise.reject(refused("sold out")));
  finish();
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED", message: /sold out/ });
  assert.equal(reads(), 0);
});

test("it reports no end that the store has not confirmed", async (t) => {
  const { world, app, order, finish } = await startSaga(t, () => 1);
  // The run decides that the saga is done, but a cancellation reaches the store before its write.
  const txn = app.store.txn.bind(app.store);
  const cancelled = Promise.withResolvers<void>();
  app.store.txn = (request, call) => cancelled.promise.then(() => txn(request, call));
  const outcome = assert.rejects(order.result(), { code: "SAGA_COMPENSATED" });
  finish();
  await world.advance(500);
  assert.equal(await world.runUntil(world.startProcess().q.sagas.type("order").handle("1").cancel()), true);
  cancelled.resolve();
  await world.runUntil(outcome);
});

test("it sees the end that another process stores while its own run hangs", async (t) => {
  const { world, app, order } = await startSaga(t, never);
  const result = order.result();
  const other = world.startProcess();
  other.q.sagas.define("order", saga().step("a", { run: () => "taken over" }));
  const [owner] = world.keys("saga/order//l/").filter((key) => key.endsWith("o"));
  const from = app.store.clock.now();
  await world.runUntil(other.q.kv.delete(owner));
  assert.deepEqual(await world.runUntil(result), { a: "taken over" });
  assert.ok(app.store.clock.now() - from < 1_000);
});

test("it does not report a saga as stuck after an operator has resumed it", async (t) => {
  let calls = 0;
  const failOnce = () => (calls++ === 0 ? Promise.reject(refused("down")) : "resumed");
  const plan = (step) =>
    saga()
      .step("pay", { run: () => 1 })
      .pivot()
      .step("a", step);
  const { world, app, order, finish } = await startSaga(t, failOnce, plan);
  const release = holdResponses(app.store);
  finish();
  await world.advance(100);
  const { operations } = world.startProcess().q.sagas.type("order");
  await world.runUntil(operations.retry("1", { by: "operator", reason: "the service is back" }));
  const result = order.result();
  release();
  assert.deepEqual(await world.runUntil(result), { pay: 1, a: "resumed" });
});

test("timeouts and signals end the wait for the run", async (t) => {
  const { world, app, order } = await startSaga(t, never);
  const from = app.store.clock.now();
  await assert.rejects(world.runUntil(order.result({ timeoutMs: 0 })), { code: "TIMEOUT" });
  await assert.rejects(world.runUntil(order.result({ timeoutMs: 20 })), { code: "TIMEOUT" });
  await assert.rejects(world.runUntil(order.result({ signal: AbortSignal.abort() })), { code: "ABORTED" });
  assert.ok(app.store.clock.now() - from < 100);
});

test("the handle does not keep the result of a saga whose record is gone", async (t) => {
  const { world, app, order, finish } = await startSaga(t, () => 1);
  finish();
  assert.deepEqual(await world.runUntil(order.result()), { a: 1 });
  for (const key of world.keys("saga/order/").filter((key) => key.endsWith("/1")))
    await world.runUntil(app.q.kv.delete(key));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_UNKNOWN" });
});
