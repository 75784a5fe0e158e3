/** How often transactions count a backlog, and that reusing a count keeps `maxLength`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OperationContext } from "../../src/client/context/operation-context.ts";
import { Capacity } from "../../src/work/queue/send/capacity.ts";
import { TransactionWorld } from "../transactions/coordinator/world.ts";

const FULL = { code: "QUEUE_FULL" };

/** A queue that is only a length, so that a large backlog costs nothing. */
function setUp(maxLength, length = 0) {
  const queue = { length, counts: 0, now: 0 };
  const clock = { now: () => queue.now };
  const txn = async () => {
    queue.counts++;
    return { responses: [{ type: "range", result: { count: queue.length } }] };
  };
  const capacity = new Capacity({ clock, txn }, null, ["m/"], "queue", maxLength);
  const ctx = new OperationContext(clock, {});
  const stage = (earlier, added) => capacity.check(earlier + added - 1, ctx, false, added);
  const transact = async (calls, size = 1) => {
    for (let n = 0; n < calls; n++) await stage(n * size, size);
    queue.length += calls * size;
  };
  const send = async () => {
    await capacity.reserve(ctx, false);
    queue.length++;
    capacity.finishSend();
  };
  return { queue, stage, transact, send };
}

async function untilFull(add) {
  await assert.rejects(async () => {
    for (let n = 0; n < 20_000; n++) await add(n);
  }, FULL);
}

test("far from the limit, transactions and sends share one count for a second", async () => {
  const { queue, transact, send } = setUp(200_000, 150_000);
  await transact(2_000);
  for (let n = 0; n < 100; n++) await Promise.all([transact(1), transact(2, 10), send()]);
  assert.equal(queue.counts, 1);
  queue.length = 200_000;
  queue.now += 1_001;
  await assert.rejects(transact(1), FULL);
});

test("one client fills the queue exactly, whatever the size of its transactions", async () => {
  for (const calls of [1, 7, 3_900]) {
    for (const isBulk of [false, true]) {
      for (const endsWithSends of [false, true]) {
        const { queue, transact, send } = setUp(4_000);
        await untilFull(() => (isBulk ? transact(1, calls) : transact(calls)).then(send));
        await untilFull(() => (endsWithSends ? send() : transact(1)));
        assert.equal(queue.length, 4_000);
      }
    }
  }
});

test("a count by another call does not hide a transaction's earlier messages", async () => {
  const { queue, stage, transact, send } = setUp(10_000);
  await stage(0, 9_990);
  await send();
  await transact(1);
  await assert.rejects(stage(9_990, 9), FULL);
  await stage(9_990, 8);
  queue.length += 9_998;
  await assert.rejects(transact(1), FULL);
});

test("rolled-back transactions use no capacity", async () => {
  const { stage, transact } = setUp(5_000);
  for (let n = 0; n < 100; n++) await stage(0, 500);
  await transact(1, 5_000);
});

test("near the limit, a transaction sees other clients' messages at once", async () => {
  const { queue, transact } = setUp(100_000, 99_000);
  await transact(1);
  queue.length = 100_000;
  await assert.rejects(transact(1), FULL);
});

test("tx.on() reuses the counts of a queue, a task type and a key", async (t) => {
  const world = new TransactionWorld();
  const { q } = world.startProcess();
  const { mock } = t.mock.method(q.kv.store, "txn");
  const maxLength = 2_000;
  const [queue, type] = [q.queue("q", { maxLength }), q.tasks.type("t", { maxLength, perKey: { maxLength } })];
  const work = async (tx) => {
    for (let n = 0; n < 30; n++) await Promise.all([tx.on(queue).send(""), tx.on(type).submit(n, { key: "a" })]);
  };
  for (let n = 0; n < 3; n++) await world.runUntil(q.transaction(work));
  assert.equal(mock.calls.filter(({ arguments: [txn] }) => txn.success[0]?.request.maxCount === maxLength).length, 3);
});
