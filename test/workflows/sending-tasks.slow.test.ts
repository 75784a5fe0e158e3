/** The tasks that deliver the messages of `tx.send`, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { rangeRequest } from "../../src/client/kv/requests.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { MAX_MAILBOX_BYTES } from "../../src/work/tasks/format/steps/step-format.ts";
import { collect, MINUTE, setUp, warningsIn } from "./sending-fixture.ts";

const crash = ({ process }) => {
  process.kill();
  return new Promise(() => undefined);
};

test("a worker runs sending tasks only once its type has had one, and stops them when it drains", async () => {
  const { world, run, q, orders, sendings, send, startWorker } = setUp();
  const worker = startWorker();
  await run(orders.submit({}, { id: "o" }));
  await world.advance(5_000);
  assert.deepEqual(await run(Array.fromAsync(q.tasks.types())), ["order"]);
  assert.deepEqual(await run((await send("o", 1)).result()), { duplicate: false });
  assert.equal(await run(sendings.workerCount()), 1);
  await run(worker.drain());
  assert.equal(await run(sendings.workerCount()), 0);
});

test("a crash after the delivery repeats no message, although a continuation forgets its ID", async () => {
  const { world, run, q, orders, send, startWorker, received } = setUp();
  await run(orders.submit({ continues: true }, { id: "o" }));
  startWorker(crash);
  const [first] = [await send("o", 1), await send("o", 2)];
  await world.advance(1_000);
  startWorker();
  assert.deepEqual(await received("o"), [1, 2]);
  assert.equal((await run(first.status())).attempts, 2);
  assert.equal(await run(q.kv.count({ prefix: "task/order/tx.send//h/" })), 0);
});

test("a crash after the delivery sends nothing to a later workflow with the same ID", async () => {
  const { world, run, orders, send, startWorker, received } = setUp();
  const order = await run(orders.submit({}, { id: "o", delayMs: MINUTE }));
  startWorker(crash);
  const sending = await send("o", "for the first");
  await world.advance(1_000);
  assert.equal((await run(sending.status())).state, "running");
  await run(order.cancel());
  assert.equal(await run(order.remove()), true);
  await run(orders.submit({}, { id: "o" }));
  startWorker();
  assert.deepEqual(await received("o"), []);
  assert.deepEqual(await run(sending.result()), { duplicate: false });
});

for (const seed of [1, 2, 3]) {
  test(`messages keep their order while workers crash and the workflows come late, seed ${seed}`, async () => {
    const { world, run, orders, send, startWorker, received } = setUp(seed);
    const sometimes = (client) => {
      if (world.random.uint32() % 5 !== 0) return undefined;
      startWorker(sometimes);
      return crash(client);
    };
    for (let count = 0; count < 3; count++) startWorker(sometimes);
    const [ids, values] = [["a", "b"], Array.from({ length: 12 }, (_, at) => at)];
    for (const value of values) {
      for (const id of ids) await send(id, value);
      if (value === 5) for (const id of ids) await run(orders.submit({ continues: id === "a" }, { id }));
      await world.advance(300);
    }
    for (const id of ids) assert.deepEqual(await received(id), values);
  });
}

test("messages wait an hour for their workflow, and a retry waits again", async () => {
  const { world, run, orders, send, startWorker, received } = setUp();
  startWorker();
  const sendings = [await send("o", 1), await send("o", 2)];
  const states = () => run(Promise.all(sendings.map(async (each) => (await each.status()).state === "failed")));
  await world.advance(59 * MINUTE);
  assert.deepEqual(await states(), [false, false]);
  await world.advance(2 * MINUTE);
  assert.deepEqual(await states(), [true, true]);
  await assert.rejects(run(sendings[0].result()), /"m" has waited an hour for the task "o" of type "order": submit/);
  for (const sending of sendings) await run(sending.retry());
  await world.advance(MINUTE);
  assert.deepEqual(await states(), [false, false]);
  await run(orders.submit({}, { id: "o" }));
  assert.deepEqual(await received("o"), [1, 2]);
});

test("a message waits for a full mailbox, and a smaller one does not overtake it", async (t) => {
  const warnings = warningsIn(t);
  const { world, run, orders, send, startWorker } = setUp();
  const large = "x".repeat(250_000);
  const count = Math.floor(MAX_MAILBOX_BYTES / (large.length + 2));
  const order = await run(orders.submit(null, { id: "o", delayMs: 3 * MINUTE }));
  for (let at = 0; at < count; at++) await run(order.send("filler", large));
  const worker = startWorker(undefined, async (input, task) => {
    if (input === "emptied") return [(await task.receive("m")).length, await task.receive("m")];
    for (let at = 0; at < 2; at++) await task.receive("filler");
    return await task.continueWith("emptied");
  });
  const [first] = [await send("o", large), await send("o", "small")];
  await world.advance(5_000);
  assert.deepEqual(warnings(), []);
  await world.advance(2 * MINUTE);
  assert.match((await run(first.status())).reason, /would have \d+ messages/);
  assert.equal(warnings().length, 1);
  assert.match(warnings()[0], /"m" for the task "o" of type "order" .* later messages wait.* would have \d+ messages/);
  assert.deepEqual(await run(order.result()), [large.length, "small"]);
  await run(worker.drain());
});

test("a wait for a message's task names the type whose worker is missing", async (t) => {
  const warnings = warningsIn(t);
  const { world, run, orders, send, startWorker } = setUp();
  await run(orders.submit({}, { id: "o" }));
  const result = (await send("o", 1)).result();
  await world.advance(2 * MINUTE);
  assert.match(warnings().join("\n"), /nothing delivers the messages of tx\.send: start a worker of task type "order"/);
  startWorker();
  assert.deepEqual(await run(result), { duplicate: false });
});

test("a worker without the type's keys delivers the encrypted messages", async (t) => {
  warningsIn(t);
  const codec = encrypted({ keys: [{ id: "k", secret: new Uint8Array(32).map((_, at) => 7 * at) }] });
  const { world, run, q, orders, send, startWorker, received } = setUp(1, { codec });
  await run(orders.submit({}, { id: "o" }));
  const keyed = () => new Quorate(world.client().store).tasks.type("order", { codec }).work(collect);
  const first = keyed();
  await world.advance(MINUTE);
  await run(first.drain());
  startWorker();
  for (const value of ["4111-1111", 2]) await run((await send("o", value)).result());
  const stored = await run(q.store.range(rangeRequest("task/", { rangeEnd: "task0" })));
  assert.ok(!stored.kvs.some(({ value }) => value.includes("4111-1111")));
  keyed();
  assert.deepEqual(await received("o"), ["4111-1111", 2]);
});

test("a replaced worker and a closed client leave no sending worker, whenever they stop", async (t) => {
  const warnings = warningsIn(t);
  const { world, run, orders, sendings, send, startWorker, received } = setUp();
  await run(orders.submit({}, { id: "o" }));
  const delays = [0, 1, 2, 3, 5, 8, 13, 21, 34, 1_000];
  for (const ms of delays) {
    await send("o", ms);
    const q = new Quorate(world.client().store);
    const first = q.tasks.type("order").work(collect);
    await world.advance(ms);
    q.tasks.type("order").work(collect, { replace: true });
    await world.advance(ms);
    await run(Promise.all([q.close(), first.ended]));
    assert.equal(await run(sendings.workerCount()), 0);
  }
  startWorker();
  assert.deepEqual(await received("o"), delays);
  assert.deepEqual(warnings(), []);
});
