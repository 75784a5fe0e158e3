/** Counts the requests of 30 processes that divide partitions, on an in-memory store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";

const PROCESSES = 30;
const WRITES = ["txn", "put", "deleteRange"];
const OTHERS = ["range", "watch", "grantLease", "keepLeaseAlive", "leaseState", "revokeLease"];

async function measure(count) {
  const world = new MemoryWorld();
  const [requests, signals] = [[], []];
  const join = () => {
    const { store } = world.client();
    for (const method of [...WRITES, ...OTHERS]) {
      const send = store[method].bind(store);
      store[method] = (...args) => {
        requests.push(method);
        return send(...args);
      };
    }
    void new Quorate(store).partitions("rooms", { count }).own(({ signal }) => signals.push(signal));
  };
  const requestsIn = async (ms) => {
    await world.advance(ms);
    assert.equal(signals.filter(({ aborted }) => !aborted).length, count);
    return requests.splice(0);
  };
  for (let i = 0; i < PROCESSES; i++) join();
  await requestsIn(1_000);
  const idle = await requestsIn(60_000);
  const before = signals.length;
  join();
  const joining = (await requestsIn(1_000)).filter((method) => method !== "keepLeaseAlive");
  const writes = joining.filter((method) => WRITES.includes(method)).length;
  return { idle, moves: signals.length - before, writes, others: joining.length - writes };
}

test("1,024 idle partitions cost as many requests as 32, and a join writes twice for each move", async () => {
  const [few, many] = [await measure(32), await measure(1_024)];
  assert.deepEqual(new Set(many.idle), new Set(["keepLeaseAlive"]));
  assert.equal(many.idle.length, few.idle.length);
  assert.deepEqual([few.moves, many.moves], [1, 33]);
  // The further write creates the member's key.
  for (const { moves, writes } of [few, many]) assert.equal(writes, 2 * moves + 1);
  assert.equal(many.others, few.others);
});
