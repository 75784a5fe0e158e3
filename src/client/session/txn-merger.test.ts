import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../connection/errors.ts";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { getOp, isAbsent, putOp, putRequest, rangeAt, rangeRequest } from "../kv/requests.ts";
import { BatchGuard } from "./batch-guard.ts";
import { Session } from "./session.ts";
import { sharedBatcher } from "./txn-batcher.ts";

const create = (key: string, value = "", lease = 0n) => ({
  compare: [isAbsent(key)],
  success: [putOp(key, value, lease)],
  failure: [getOp(key)],
});

/** Makes one write in each of `count` queues at once. The key of queue 7 exists. */
async function writeAll(count: number, requestOf, losesResponse = false, guardOf = (_n: number) => undefined) {
  const world = new MemoryWorld();
  const { store } = world.client();
  const session = await world.runUntil(Session.open(store));
  await world.runUntil(store.put(putRequest("q/7//key", "old")));
  const txn = store.txn.bind(store);
  let sent = 0;
  store.txn = async (request, options) => {
    const isLost = ++sent === 3 && losesResponse;
    const reply = await txn(request, options);
    if (isLost) throw storeErrors.outcomeUnknown("txn", new Error("lost"));
    return reply;
  };
  const write = (_, n: number) =>
    sharedBatcher(store, session, `q/${n}//o/`)
      .add({ request: requestOf(`q/${n}//key`, n), guard: guardOf(n) })
      .catch((error) => error);
  const results = await world.runUntil(Promise.all(Array.from({ length: count }, write)));
  const { kvs } = await world.runUntil(store.range(rangeRequest("\0", { rangeEnd: "\0" })));
  return { sent, results, kvs, failed: results.flatMap(({ succeeded }, n) => (succeeded ? [] : n)) };
}

test("the writes of 200 queues take 4 transactions, keep their own outcomes, and touch only the queues' keys", async () => {
  const { sent, results, failed, kvs } = await writeAll(200, (key) => create(key));
  assert.deepEqual([sent, failed], [4, [7]]);
  assert.equal(rangeAt(results[7].responses, 0).kvs[0].value, "old");
  assert.ok(kvs.every(({ key }) => /^q\/\d+\/\//.test(key)));
});

test("after a lost response, each write is applied once and learns its outcome", async () => {
  const { failed, results, kvs } = await writeAll(10, (key) => create(key), true);
  assert.deepEqual([failed, results[5].responses], [[7], null]);
  assert.ok(kvs.every(({ version }) => version === 1));
});

test("a refused write does not fail those of other queues", async () => {
  const { failed, results } = await writeAll(10, (key, n) => create(key, "", n === 4 ? 404n : 0n));
  assert.deepEqual([failed, results[4].code], [[4, 7], "LEASE_NOT_FOUND"]);
});

test("writes that exclude each other across queues do not both succeed", async () => {
  const exclusive = (key, n) => ({ ...create(key), compare: [isAbsent(`q/${n ^ 1}//key`)] });
  assert.equal((await writeAll(6, exclusive)).failed.length, 3);
});

test("a guard refuses only its own queue's writes", async () => {
  const guardOf = (n: number) => new BatchGuard(`q/${n}//key`, () => assert.fail("guarded"));
  const { sent, failed, results, kvs } = await writeAll(200, (key) => create(`${key}2`), false, guardOf);
  assert.deepEqual([sent, failed, results[7].message], [5, [7], "guarded"]);
  assert.equal(kvs.filter(({ key }) => key.endsWith("key2")).length, 199);
});

test("large writes stay apart", async () => {
  assert.equal((await writeAll(6, (key) => create(key, "x".repeat(100_000)))).sent, 6);
});
