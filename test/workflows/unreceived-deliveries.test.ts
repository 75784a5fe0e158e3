/** A message of `tx.send` that its task never receives becomes a failed delivery. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { Quorate } from "../../src/api/quorate.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { collect, MINUTE, setUp, warningsIn } from "./sending-fixture.ts";

/** Ignores the messages named "m" if its input says so. */
const handler = (input, task) => (input.ignores ? task.receive("close") : collect(input, task));

async function begin(t, options = {}) {
  warningsIn(t);
  const fixture = setUp(1, options);
  const { run, orders, sendings, send, newClient } = fixture;
  const start = (client = newClient()) => new Quorate(client.store).tasks.type("order", options).work(handler);
  const order = await run(orders.submit({ ignores: true }, { id: "o", labels: { shop: "s", tenant: "old" } }));
  const deliver = async (...message) => await run((await send("o", ...message)).result());
  const failed = () => run(Array.fromAsync(sendings.list({ state: "failed" })));
  return { ...fixture, start, order, deliver, failed };
}

const codec = encrypted({ keys: [{ id: "k", secret: new Uint8Array(32).map((_, at) => 7 * at) }] });

for (const [kind, value, options] of [
  ["a value", { cents: 4_900n, note: "ü" }, {}],
  ["a large value", "ü".repeat(100_000), {}],
  ["an encrypted value", "4111-1111", { codec }],
] as const) {
  test(`${kind} fails again at the same task, and reaches the next one once`, async (t) => {
    const { world, run, orders, sendings, start, order, deliver, failed, received } = await begin(t, options);
    start();
    await deliver(value, { id: "payment", labels: { tenant: "t" } });
    await run(order.send("m", "direct"));
    await deliver(true, { name: "close" });
    await run(order.result());
    const [{ id, labels }, ...others] = await failed();
    assert.deepEqual([labels.tenant, labels.shop, others], ["t", "s", []]);
    const delivery = sendings.handle(id);
    await assert.rejects(run(delivery.result()), /has not received the message "m" with ID "payment"/);
    await run(delivery.retry());
    await assert.rejects(run(delivery.result()), /is done and can receive no message/);
    await run(order.remove());
    await run(orders.submit({}, { id: "o" }));
    await run(delivery.retry());
    assert.deepEqual(await run(delivery.result()), { duplicate: false });
    assert.deepEqual(await deliver(value, { id: "payment" }), { duplicate: true });
    assert.deepEqual(await received("o"), [value]);
    await world.advance(1_000);
    assert.deepEqual(await failed(), []);
  });
}

test("a crash before the task's end neither loses nor repeats a failed delivery, and a purge deletes them", async (t) => {
  const { world, run, orders, newClient, start, order, deliver, failed } = await begin(t);
  const client = newClient();
  const txn = client.store.txn.bind(client.store);
  client.store.txn = async (request, options) => {
    const result = await txn(request, options);
    if (!inspect(request, { depth: null }).includes("has not received")) return result;
    client.process.kill();
    return await new Promise(() => undefined);
  };
  start(client);
  for (let n = 0; n < 20; n++) await deliver(n);
  await run(order.send("close", true));
  await world.advance(MINUTE);
  assert.ok((await failed()).length > 0);
  start();
  await run(order.result());
  assert.equal((await failed()).length, 20);
  await run(orders.purge({ state: "done" }));
  assert.deepEqual(await failed(), []);
});

test("a task without steps leaves a failed delivery too", async (t) => {
  const { run, q, order, deliver, failed, startWorker } = await begin(t);
  startWorker(undefined, () => new Promise((resolve) => q.store.clock.after(5_000, resolve)));
  assert.deepEqual(await deliver(1), { duplicate: false });
  await run(order.result());
  assert.equal((await failed()).length, 1);
});
