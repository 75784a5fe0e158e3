/** Each recipe about jobs, with each fault at every fourth step. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/core.ts";
import { setUp } from "../../workflows/sending-fixture.ts";
import { compile, idempotent, testRecipe } from "./faults.ts";
import * as tasks from "./tasks.ts";
import * as workflows from "./workflows.ts";

for (const recipe of Object.values({ ...tasks, ...workflows })) testRecipe(recipe, 4);

test("alert.md reports a message of tx.send that is lost", async (t) => {
  t.mock.method(console, "error", () => undefined);
  const { world, run, orders, send, newClient } = setUp();
  const pages = idempotent();
  compile("alert")(new Quorate(newClient().store), { page: pages.call, reserve: () => undefined }, true);
  await run(orders.run("lamps", { id: "o" }));
  await send("o", 42, { name: "paid", labels: { tenant: "acme" } });
  await world.advance(2_000);
  assert.match(
    pages.effects().join(";"),
    /^order\/tx.send of acme has failed: [^;]*is done and can receive no message$/,
  );
});

/** Starts a page's worker with a service that fails during its first hour. */
function duringOutage(page, servicesOf) {
  const { world, run, newClient } = setUp();
  const { store } = newClient();
  const [calls, end] = [[], store.clock.wallClock() + 3_600_000];
  const service = (name) => async () => {
    if (store.clock.wallClock() < end) throw new Error("unavailable");
    calls.push(name);
  };
  return { world, run, calls, app: compile(page)(new Quorate(store), servicesOf(service), true) };
}

test("refund.md refunds a cancelled order after an outage of an hour", async () => {
  const bankOf = (service) => ({ bank: { charge: async () => undefined, refund: service("refund") } });
  const { world, run, calls, app } = duringOutage("refund", bankOf);
  const handle = await run(app.place("o"));
  await run(handle.published("charged", { until: true }));
  await run(handle.cancel());
  await world.advance(4_000_000);
  assert.deepEqual([(await run(handle.status())).state, calls], ["cancelled", ["refund"]]);
});

test("approval.md asks and pays after an outage of an hour", async () => {
  const servicesOf = (service) => ({ mail: service("mail"), pay: service("pay") });
  const { world, run, calls, app } = duringOutage("approval", servicesOf);
  const handle = await run(app.claim("e", 42));
  await world.advance(4_000_000);
  await run(app.decide("e", true));
  assert.deepEqual([await run(handle.result()), calls], ["paid", ["mail", "pay"]]);
});
