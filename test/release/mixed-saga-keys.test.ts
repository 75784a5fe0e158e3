/** A saga keeps its idempotency keys between released and current processes, and their barriers share rows. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import * as current from "../../src/core.ts";
import { checkOut, missingHistory, releasesSince, V0_4 } from "./releases.ts";

/** Starts a process whose only step records its key, and then returns or hangs. */
function define(world, api, keys, { hangs = false, ...options } = {}) {
  const { store, process } = world.client();
  const run = (_, { key }) => {
    keys.push(key);
    return hangs ? new Promise(() => undefined) : 1;
  };
  return { process, orders: new api.Quorate(store).sagas.define("order", api.saga().step("a", { run }), options) };
}

async function beginAndCrash(api, options) {
  const [world, keys] = [new MemoryWorld(), []];
  const { orders, process } = define(world, api, keys, { ...options, hangs: true });
  await world.runUntil(orders.start(null, { id: "1" }));
  process.kill();
  return { world, keys };
}

for (const release of releasesSince("597440a")) {
  describe(release, { skip: missingHistory(release) }, () => {
    let loading;
    const load = () =>
      (loading ??= import(pathToFileURL(`${checkOut(release, ["src", "package.json"])}/src/core.ts`).href));

    test("a takeover in either direction keeps the released keys", async () => {
      const old = await load();
      for (const [first, second, options] of [
        [current, old, {}],
        [old, current, { uniqueKeys: true }],
      ]) {
        const { world, keys } = await beginAndCrash(first, {});
        await world.runUntil(define(world, second, keys, options).orders.handle("1").result());
        assert.deepEqual(keys, ["saga/order/1/a/run", "saga/order/1/a/run"]);
      }
    });

    if (releasesSince(V0_4[0]).includes(release)) {
      test("it takes over a saga with unique keys", async () => {
        const { world, keys } = await beginAndCrash(current, { uniqueKeys: true });
        await world.runUntil(
          define(world, await load(), keys)
            .orders.handle("1")
            .result(),
        );
        assert.match(keys.join(), /^(saga\/order\/1@[\d.]+\/a\/run),\1$/);
      });
    } else {
      test("it leaves a saga with unique keys to current processes, and reads it once it has ended", async () => {
        const { world, keys } = await beginAndCrash(current, { uniqueKeys: true });
        const { orders } = define(world, await load(), keys);
        await world.advance(60_000);
        assert.match(keys.join(), /^saga\/order\/1@[\d.]+\/a\/run$/);
        await assert.rejects(world.runUntil(orders.handle("1").status()), { code: "MALFORMED" });
        await world.runUntil(define(world, current, keys).orders.handle("1").result());
        assert.deepEqual(keys, [keys[0], keys[0]]);
        assert.deepEqual(await world.runUntil(orders.handle("1").result()), { a: 1 });
      });
    }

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
}
