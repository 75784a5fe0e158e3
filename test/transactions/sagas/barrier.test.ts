/**
 * Tests the barrier against the three anomalies of compensated calls, in every order: a cancel without a try, a try
 * after its cancel, and duplicates.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { storeBarrier } from "../../../src/transactions/tcc/store-barrier.ts";
import { checkEveryOrder, type Service } from "./barriers/orders.ts";

test("in every order of try, confirm and cancel, each call takes effect at most once, and a try after its cancel has no effect", async () => {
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

test("concurrent retries of a completed call are duplicates, invalid keys are rejected, and a failed call can be retried", async () => {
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
  // The first call grants the barrier's lease and then commits the transaction.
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
  // The failed call was not recorded, so the retry runs.
  assert.deepEqual(await world.runUntil(barrier.once("saga/order/1/b/run", () => "yes")), {
    did: "done",
    result: "yes",
  });
});

test("long keys that differ only near the end have separate barrier records", async () => {
  const world = new MemoryWorld();
  const barrier = storeBarrier(new Quorate(world.client().store).kv, "stock");
  const id = encodeURIComponent("訂單".repeat(256));
  const outcomes: string[] = [];
  for (const key of [`saga/order/${id}/a/run`, `saga/order/${id}/b/run`, `saga/order/${id}/a/run`]) {
    let call: Promise<unknown> | null = barrier.once(key, () => key.length);
    call = call.finally(() => (call = null));
    call.then((each) => outcomes.push((each as { did: string }).did)).catch(() => undefined);
    // The key is hashed in real time, so the real event loop must run too.
    while (call !== null) {
      await setImmediate();
      await world.advance(1);
    }
  }
  assert.deepEqual(outcomes, ["done", "done", "duplicate"]);
});

test("a call succeeds after the lease of the barrier's records was revoked early", async () => {
  const world = new MemoryWorld();
  const { kv } = new Quorate(world.client().store);
  const barrier = storeBarrier(kv, "stock");
  await world.runUntil(barrier.once("saga/order/1/a/run", () => 1));
  const { key, rangeEnd } = prefixRange("barrier/stock//");
  const [row] = world.server.keyspace.range(rangeRequest(key, { rangeEnd })).kvs;
  world.server.execute({ type: "leaseRevoke", id: row?.lease ?? 0n });
  assert.deepEqual(await world.runUntil(barrier.once("saga/order/2/a/run", () => 2)), { did: "done", result: 2 });
});
