/** Tests aborts that are decided while another participant's prepare is still in flight. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { outcomeUnknown } from "../../../src/client/connection/testing/memory-faults.ts";
import { BRANCHES } from "../../../src/transactions/store/layout.ts";
import { type ClientProcess, placeOrder, TransactionWorld } from "./world.ts";

const ABORTED = { code: "TRANSACTION_ABORTED" };

function start(world: TransactionWorld, sweepMs: number): ClientProcess {
  const one = world.startProcess();
  return { ...one, q: new Quorate(one.store, { transactions: { sweepMs, takeoverMs: 600_000 } }) };
}

/** Delays the store's prepares. As with a real server, cancelling the call does not stop the write. */
function delayPrepares({ store }: ClientProcess, delayMs: number): void {
  const txn = store.txn.bind(store);
  store.txn = (request, options) => {
    const isPrepare = request.success.some((op) => op.type === "put" && op.request.key.startsWith(BRANCHES));
    if (!isPrepare) return txn(request, options);
    return new Promise((resolve, reject) => {
      options?.signal?.addEventListener("abort", () => reject(outcomeUnknown("cancelled")));
      store.clock.after(delayMs, () => void txn(request).then(resolve, reject));
    });
  };
}

for (const protocol of ["2pc", "3pc"] as const) {
  test(`${protocol}: an abort does not overtake a prepare in flight, and the caller does not wait for it`, async () => {
    const world = new TransactionWorld();
    const one = start(world, 600_000);
    delayPrepares(one, 300);
    one.stock.injectFault("prepare", "refuse");
    const startedAt = one.store.clock.now();
    await assert.rejects(world.runUntil(placeOrder(one, 1, { protocol })), ABORTED);
    assert.ok(one.store.clock.now() - startedAt < 300);
    await world.advance(500);
    world.assertClean();
    assert.equal(world.assertAtomic(1), false);
  });

  test(`${protocol}: an abort cancels a prepare that hangs`, async () => {
    const world = new TransactionWorld();
    const one = start(world, 600_000);
    one.orders.injectFault("prepare", "refuse");
    const begin = one.stock.begin.bind(one.stock);
    one.stock.begin = async (name, call) => ({
      ...(await begin(name, call)),
      prepare: ({ signal }) => new Promise((_resolve, reject) => signal?.addEventListener("abort", reject)),
    });
    await assert.rejects(world.runUntil(placeOrder(one, 1, { protocol })), ABORTED);
    await world.advance(1_100);
    await world.runUntil(placeOrder(world.startProcess(), 1));
  });

  for (const reason of ["a no vote", "a timeout"]) {
    test(`${protocol}: a client's next sweeps abort its own branch that was prepared long after ${reason}`, async () => {
      const world = new TransactionWorld();
      const one = start(world, 200);
      delayPrepares(one, 3_000);
      if (reason === "a no vote") one.stock.injectFault("prepare", "refuse");
      await assert.rejects(world.runUntil(placeOrder(one, 1, { protocol, timeoutMs: 500 })), ABORTED);
      await world.advance(4_000);
      world.assertClean();
      assert.equal(world.assertAtomic(1), false);
      assert.equal(one.q.transactions.stats.recoveredAborted, 1);
    });
  }
}

test("3pc: a client still waits for takeoverMs before it recovers another client's transaction", async () => {
  const world = new TransactionWorld();
  const [one, other] = [start(world, 600_000), start(world, 200)];
  await world.runUntil(placeOrder(other, 1, { protocol: "3pc" }));
  delayPrepares(one, 3_000);
  await assert.rejects(world.runUntil(placeOrder(one, 2, { protocol: "3pc", timeoutMs: 500 })), ABORTED);
  await world.advance(10_000);
  assert.equal(world.keys(BRANCHES).length, 1);
});
