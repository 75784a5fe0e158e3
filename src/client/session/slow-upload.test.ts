import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../connection/errors.ts";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { requestTimeout } from "../context/errors.ts";
import { Session } from "./session.ts";

/** Returns the timeouts of the attempts at a write whose first three attempts get no response. */
async function timeoutsOf(bytes: number): Promise<number[]> {
  const world = new MemoryWorld();
  const { store } = world.client();
  const session = await world.runUntil(Session.open(store));
  const txn = store.txn.bind(store);
  const timeouts: number[] = [];
  store.txn = async (request, options) => {
    const timeoutMs = options?.timeoutMs ?? 5_000;
    if (timeouts.push(Math.round(timeoutMs / 1_000)) > 3) return await txn(request, options);
    await new Promise<void>((resolve) => store.clock.after(timeoutMs, resolve));
    throw storeErrors.outcomeUnknown("transaction", requestTimeout("transaction", timeoutMs, null));
  };
  const marker = { key: "chunk", value: "v".repeat(bytes) };
  await world.runUntil(session.writes.transact({ compare: [], success: [], failure: [] }, marker));
  return timeouts;
}

test("a large write that timed out gets more time, as far as its size explains", async () => {
  assert.deepEqual(await timeoutsOf(150_000), [5, 10, 20, 30]);
});

test("a small write keeps its timeout", async () => {
  assert.deepEqual(await timeoutsOf(1_000), [5, 5, 5, 5]);
});
