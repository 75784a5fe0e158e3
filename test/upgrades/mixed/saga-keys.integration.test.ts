/** A saga keeps its idempotency keys between released and current processes, and their barriers share rows. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

describe(LATEST, { skip: missingHistory(LATEST) }, () => {
  const load = () => importLatest("./core");

  test("a takeover in either direction keeps the keys", async () => {
    const old = await load();
    for (const [first, second] of [
      [current, old],
      [old, current],
    ]) {
      const [world, keys] = [new MemoryWorld(), []];
      const define = (api, result) => {
        const { store, process } = world.client();
        const q = new api.Quorate(store);
        const run = (_, { key }) => (keys.push(key), result);
        return { process, orders: q.sagas.define("order", api.saga().step("a", { run })) };
      };
      const { orders, process } = define(first, new Promise(() => undefined));
      await world.runUntil(orders.start(null, { id: "1" }));
      process.kill();
      await world.runUntil(define(second, 1).orders.handle("1").result());
      assert.deepEqual(keys, [keys[0], keys[0]]);
    }
  });

  test("each version's store barrier refuses a step that the other has compensated", async () => {
    const old = await load();
    for (const versions of [
      [old, current],
      [current, old],
    ]) {
      const world = new MemoryWorld();
      const [one, two] = versions.map((api) => api.storeBarrier(new api.Quorate(world.client().store).kv, "bank"));
      for (const key of ["a/run", "a/compensate"]) await world.runUntil(one.once(key, () => 1));
      await assert.rejects(world.runUntil(two.once("a/run", assert.fail)), { code: "STEP_REFUSED" });
      assert.deepEqual(await world.runUntil(two.once("a/compensate", assert.fail)), { did: "duplicate", result: 1 });
    }
  });
});
