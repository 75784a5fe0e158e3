/** A saga whose step has committed only a part of its transaction, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { Quorate, saga } from "../../../src/core.ts";
import { branchLost } from "../../../src/transactions/errors.ts";

const AUDIT = { by: "operator", reason: "repaired" };
const lost = () => branchLost("quorate-1", ["accounts: rolled back"]);

for (const [title, { repair, expected, hasCompensation = true, isCancelled = false, error = lost }] of Object.entries({
  "a retry compensates it": { repair: "retry", expected: ["undo pay", "undo hold"] },
  "a skip leaves it": { repair: "skip", expected: ["undo hold"] },
  "it has no compensation": { repair: "retry", hasCompensation: false, expected: ["undo hold"] },
  "the saga is cancelled meanwhile": { repair: "skip", isCancelled: true, expected: ["undo hold"] },
  "its error is wrapped": { repair: "skip", error: () => new Error("no", { cause: lost() }), expected: ["undo hold"] },
})) {
  test(`a step that has lost a branch waits for an operator: ${title}`, async () => {
    const world = new MemoryWorld(1);
    const { store } = world.client();
    const calls = [];
    const undo = (name) => () => void calls.push(`undo ${name}`);
    const pay = async () => {
      calls.push("pay");
      await new Promise((done) => store.clock.after(500, done));
      throw error();
    };
    const plan = saga()
      .step("hold", { run: () => 1, compensate: undo("hold") })
      .step("pay", { run: pay, ...(hasCompensation && { compensate: undo("pay") }) });
    const orders = new Quorate(store).sagas.define("order", plan);
    const order = await world.runUntil(orders.start(null, { id: "1" }));
    await world.advance(300);
    if (isCancelled) await world.runUntil(order.cancel());
    await assert.rejects(world.runUntil(order.result()), { code: "SAGA_STUCK", message: /only a part.*accounts/ });
    assert.deepEqual(calls.splice(0), ["pay"]);

    const { operations } = orders;
    await world.runUntil(repair === "retry" ? operations.retry("1", AUDIT) : operations.skip("1", "pay", AUDIT));
    await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED" });
    assert.deepEqual(calls, expected);
  });
}

test("after the pivot, skipping a step that has lost a branch completes the saga", async () => {
  const world = new MemoryWorld(1);
  let runs = 0;
  const plan = saga()
    .step("hold", { run: () => 1 })
    .pivot()
    .step("pay", { run: () => (runs++, Promise.reject(lost())) });
  const orders = new Quorate(world.client().store).sagas.define("order", plan);
  const order = await world.runUntil(orders.start(null, { id: "1" }));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_STUCK", message: /step pay failed.*accounts/ });
  await world.runUntil(orders.operations.skip("1", "pay", { ...AUDIT, output: 2 }));
  assert.deepEqual([await world.runUntil(order.result()), runs], [{ hold: 1, pay: 2 }, 1]);
});
