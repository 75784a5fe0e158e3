import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import type { QuorateError } from "../../../src/errors.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";

function setUp() {
  const world = new MemoryWorld();
  const orders = new MemoryDatabase("orders");
  const stock = new MemoryDatabase("stock");
  const client = () => {
    const { store, process } = world.client();
    const clock = store.clock;
    return {
      store,
      process,
      q: new Quorate(store, { sessionTtlMs: 6_000 }),
      orders: new MemoryParticipant(orders, clock),
      stock: new MemoryParticipant(stock, clock),
    };
  };
  return { world, client, orders, stock };
}

test("a transaction commits at every participant and returns the callback's result", async () => {
  const { world, client, orders, stock } = setUp();
  const one = client();
  const result = await world.runUntil(
    one.q.transaction(async (tx) => {
      await tx.on(one.orders).set("42", "placed");
      await tx.on(one.stock).set("apples", "9");
      await tx.on(one.q.kv).put("order/42", "placed");
      return 42;
    }),
  );
  assert.equal(result, 42);
  assert.equal(orders.values.get("42"), "placed");
  assert.equal(stock.values.get("apples"), "9");
  assert.equal((await world.runUntil(one.q.kv.get("order/42")))?.value, "placed");
  await world.runUntil(one.q.close());
});

test("a transaction aborts if its callback returns while calls are still pending", async () => {
  const { world, client, orders } = setUp();
  const one = client();
  const late: Promise<string>[] = [];
  const run = one.q.transaction(async (tx) => {
    await tx.on(one.orders).set("42", "placed");
    const { kv } = one.q;
    const pay = async (user: string): Promise<void> => {
      await tx.on(kv).get(user);
      await tx.on(kv).put(user, "paid");
    };
    // The calls are not awaited, as happens with `forEach`.
    for (const user of ["ada", "bob"]) late.push(pay(user).then(String, ({ code }: QuorateError) => code));
  });
  await assert.rejects(world.runUntil(run), (error: QuorateError) => {
    assert.equal(error.code, "TRANSACTION_ABORTED");
    assert.match(String(error.cause), /2 of its calls still pending/);
    return true;
  });
  assert.deepEqual(await world.runUntil(Promise.all(late)), ["INVALID_ARGUMENT", "INVALID_ARGUMENT"]);
  await world.advance(10_000);
  assert.deepEqual([orders.values.size, orders.inDoubt.length], [0, 0]);
  assert.equal(await world.runUntil(one.q.kv.get("ada")), null);
});

test("a failed rollback in a custom participant does not change the reported error", async () => {
  const { world, client } = setUp();
  const one = client();
  const begin = one.orders.begin.bind(one.orders);
  one.orders.begin = async (name, call) => ({
    ...(await begin(name, call)),
    rollback: () => Promise.reject(new Error("it can't be undone")),
  });
  const cause = new Error("no apples");
  const run = one.q.transaction(async (tx) => {
    await tx.on(one.orders).set("42", "placed");
    throw cause;
  });
  await assert.rejects(world.runUntil(run), { code: "TRANSACTION_ABORTED", cause });
  await world.advance(1_000);
  assert.equal(one.q.transactions.stats.underWay, 0);
});
