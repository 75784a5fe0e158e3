import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../connection/errors.ts";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { rangeRequest } from "../kv/requests.ts";
import { Session } from "./session.ts";

test("a write of the generation key that preceded a transaction does not count as blocking it", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const session = await world.runUntil(Session.open(store));
  const [put, txn] = [store.put.bind(store), store.txn.bind(store)];
  const sleep = (ms: number) => new Promise<void>((resolve) => store.clock.after(ms, resolve));
  // The generation key is written at once, but the response is slow.
  store.put = async (request, options) => {
    const reply = await put(request, options);
    await sleep(1_000);
    return reply;
  };
  const attempts = { first: 0, second: 0 };
  store.txn = async (request, options) => {
    const { key } = request.success.at(-1).request;
    // The first attempt of the second write only learns the new generation.
    if (++attempts[key] !== (key === "first" ? 1 : 2)) return await txn(request, options);
    if (key === "second") void sleep(1_500).then(() => txn(request));
    throw storeErrors.outcomeUnknown("transaction", new Error("the connection was lost"));
  };
  const write = (key: string) => session.writes.transact({ compare: [], success: [], failure: [] }, { key, value: "" });
  await world.runUntil(Promise.all([write("first"), sleep(100).then(() => write("second"))]));
  await world.advance(3_000);
  const versions = ["first", "second"].map((key) => world.server.keyspace.range(rangeRequest(key)).kvs[0]?.version);
  assert.deepEqual(versions, [1, 1]);
});
