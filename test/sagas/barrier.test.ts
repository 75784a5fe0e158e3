/** The three faults of calls that undo each other, in each order: empty cancels, hanging tries, duplicates. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Quorate } from "../../src/client/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../src/client/kv/requests.ts";
import { storeBarrier } from "../../src/client/transactions/tcc/store-barrier.ts";
import { checkEveryOrder, type Service } from "./barriers/orders.ts";

test("in every order of tries, confirmations and cancellations each takes effect once, and none for ever", async () => {
  const world = new MemoryWorld();
  const { q, store } = (() => {
    const client = world.client();
    return { q: new Quorate(client.store), store: client.store };
  })();
  const barrier = storeBarrier(q.kv, "stock");
  const service: Service = {
    call: (key, by) =>
      barrier.once(key, async (tx) => {
        const sum = Number((await tx.get("sum"))?.value ?? 0) + by;
        tx.put("sum", String(sum));
        return sum;
      }),
    sum: async () => Number((await q.kv.get("sum"))?.value ?? 0),
  };
  await world.runUntil(checkEveryOrder(service));
  assert.equal(store.state.is, "connected");
});

test("a call whose answer was lost is known again, and two at once take effect once", async () => {
  const world = new MemoryWorld();
  const [one, two] = [world.client(), world.client()];
  const add = (store: typeof one.store) => {
    const { kv } = new Quorate(store);
    return storeBarrier(kv, "stock", { keepMs: 3_600_000 }).once("saga/order/1/a/run", async (tx) => {
      const sum = Number((await tx.get("sum"))?.value ?? 0) + 1;
      tx.put("sum", String(sum));
      return sum;
    });
  };
  // Its lease, then the transaction.
  await world.runUntil(add(one.store));
  const both = await world.runUntil(Promise.all([add(one.store), add(two.store)]));
  assert.deepEqual(both, [
    { did: "duplicate", result: 1 },
    { did: "duplicate", result: 1 },
  ]);
  const { kv } = new Quorate(two.store);
  assert.equal((await world.runUntil(kv.get("sum")))?.value, "1");
  const barrier = storeBarrier(kv, "stock");
  for (const key of ["a", "a/b", "a/constructor", "/run"]) {
    await assert.rejects(
      barrier.once(key, () => 1),
      { code: "INVALID_ARGUMENT" },
    );
  }
  await assert.rejects(
    world.runUntil(
      barrier.once("saga/order/1/b/run", () => {
        throw new Error("no");
      }),
    ),
    { message: "no" },
  );
  // What failed was not done.
  assert.deepEqual(await world.runUntil(barrier.once("saga/order/1/b/run", () => "yes")), {
    did: "done",
    result: "yes",
  });
});

test("a call with a long key has its barrier, which is no other one's", async () => {
  const world = new MemoryWorld();
  const barrier = storeBarrier(new Quorate(world.client().store).kv, "stock");
  const id = encodeURIComponent("訂單".repeat(256));
  const outcomes: string[] = [];
  for (const key of [`saga/order/${id}/a/run`, `saga/order/${id}/b/run`, `saga/order/${id}/a/run`]) {
    let call: Promise<unknown> | null = barrier.once(key, () => key.length);
    call = call.finally(() => (call = null));
    call.then((each) => outcomes.push((each as { did: string }).did)).catch(() => undefined);
    // Its hash is made in real time.
    while (call !== null) {
      await setImmediate();
      await world.advance(1);
    }
  }
  assert.deepEqual(outcomes, ["done", "done", "duplicate"]);
});

test("calls come through also when the lease of their rows has gone before its time", async () => {
  const world = new MemoryWorld();
  const { kv } = new Quorate(world.client().store);
  const barrier = storeBarrier(kv, "stock");
  await world.runUntil(barrier.once("saga/order/1/a/run", () => 1));
  const { key, rangeEnd } = prefixRange("barrier/stock//");
  const [row] = world.server.keyspace.range(rangeRequest(key, { rangeEnd })).kvs;
  world.server.execute({ type: "leaseRevoke", id: row?.lease ?? 0n });
  assert.deepEqual(await world.runUntil(barrier.once("saga/order/2/a/run", () => 2)), { did: "done", result: 2 });
});
