/** `whenEnded` on `<type>/tx.send` reports the messages that are lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MINUTE, setUp, warningsIn } from "./sending-fixture.ts";

function begin(t) {
  const warnings = warningsIn(t);
  const fixture = setUp();
  const { tasks } = new Quorate(fixture.newClient().store);
  const followed = [];
  for (const name of ["alert", "refund"])
    tasks.type(name).work(({ type, key, labels }) => void followed.push(`${name} ${type} ${key} ${labels.tenant}`));
  const declare = () => tasks.type("order/tx.send", { whenEnded: { failed: "alert" } });
  const start = () => tasks.type("order", { whenEnded: { failed: "refund" } }).work((_, task) => task.receive("close"));
  return { ...fixture, warnings, followed, declare, start };
}

test("an unreceived and a refused message each get one follower at once, and not the recipient's", async (t) => {
  const { world, run, orders, send, warnings, followed, declare, start } = begin(t);
  declare();
  start();
  await run(orders.submit(null, { id: "o", labels: { tenant: "unreceived" } }));
  for (const value of [1, 2]) await send("o", value);
  await send("o", true, { name: "close" });
  await world.advance(2_000);
  await send("o", 3, { labels: { tenant: "refused" } });
  await world.advance(2_000);
  const expected = ["unreceived", "unreceived", "refused"].map((tenant) => `alert order/tx.send o ${tenant}`);
  assert.deepEqual(followed, expected);
  await world.advance(30 * MINUTE);
  assert.deepEqual([followed, warnings().filter((text) => text.includes("whenEnded"))], [expected, []]);
});

test("a declaration that comes after the worker's start warns", async (t) => {
  const { world, send, warnings, declare, start } = begin(t);
  start();
  await send("o", 1);
  await world.advance(2_000);
  declare();
  assert.match(warnings().join("\n"), /its whenEnded was declared after a worker of "order" had started/);
});
