/** Each recipe about jobs or entities, with each fault at every fourth step. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/core.ts";
import { setUp as entityWorld } from "../../entities/world.ts";
import { setUp } from "../../workflows/sending-fixture.ts";
import * as entities from "./entities.ts";
import { compile, idempotent, testRecipe } from "./faults.ts";
import * as tasks from "./tasks.ts";
import * as workflows from "./workflows.ts";

for (const recipe of Object.values({ ...tasks, ...workflows, ...entities })) testRecipe(recipe, 4);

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

test("sharded-service.md keeps what a transaction writes beside the owner", async () => {
  const { world, connect, run } = entityWorld();
  const load = compile("sharded-service", [["const user = ", "// In each worker process:\n"]]);
  const { carts, addItem } = load(connect().q, {}, false);
  const { q, stored } = load(connect().q, {}, false);
  void carts.own(() => undefined);
  await world.advance(5_000);
  const add = (item) => run(carts.run("ada", (owned) => addItem(owned, "ada", item)));
  assert.deepEqual([await add("tea"), await add("milk")], [["tea"], ["tea", "milk"]]);
  await run(q.transaction((tx) => tx.on(stored).put("ada", ["milk"])));
  assert.deepEqual(await add("jam"), ["milk", "jam"]);
  assert.deepEqual((await run(stored.get("ada"))).value, ["milk", "jam"]);
});
