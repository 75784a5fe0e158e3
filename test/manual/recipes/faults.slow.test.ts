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
