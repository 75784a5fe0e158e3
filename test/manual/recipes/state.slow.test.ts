/** Each recipe with entities, with each fault at every fourth step, and the sharded service beside a transaction. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUp } from "../../entities/world.ts";
import * as entities from "./entities.ts";
import { compile, testRecipe } from "./faults.ts";

for (const recipe of Object.values(entities)) testRecipe(recipe, 4);

test("sharded-service.md keeps what a transaction writes beside the owner", async () => {
  const { world, connect, run } = setUp();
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
