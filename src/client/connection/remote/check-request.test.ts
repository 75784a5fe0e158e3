import assert from "node:assert/strict";
import { test } from "node:test";
import { putRequest, StoreFixture } from "./testing/store-fixture.ts";

test("a raw request that the encoding would truncate is rejected, also inside a transaction", async () => {
  const world = new StoreFixture();
  const store = world.store(world.members("a:1"));
  for (const request of [putRequest("€", "v"), putRequest("k", "€"), putRequest("k", "v", { lease: 1n << 64n })]) {
    await assert.rejects(world.runUntil(store.put(request)), { code: "INVALID_ARGUMENT" });
    const txn = store.txn({ compare: [], success: [{ type: "put", request }], failure: [] });
    await assert.rejects(world.runUntil(txn), { code: "INVALID_ARGUMENT" });
  }
});

test("a misspelled call option is rejected, and the error suggests the correct name", async () => {
  const world = new StoreFixture();
  const put = world.store(world.members("a:1")).put(putRequest("k", "v"), { timeout: 5 } as never);
  await assert.rejects(world.runUntil(put), { code: "INVALID_ARGUMENT", message: /timeoutMs/ });
});
