/** Which parents the confirmation of a child's cancellation names. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { affectedBy } from "../../../src/work/operations.ts";
import { HOUR, labelled } from "./labels-support.ts";

for (const [situation, { limitMs, awaitsAgain }] of Object.entries({
  "has not ended its race": { limitMs: HOUR, awaitsAgain: false },
  "has lost its race": { limitMs: 500, awaitsAgain: false },
  "has lost its race, and is awaited again": { limitMs: 500, awaitsAgain: true },
})) {
  test(`a parent whose call ${situation} is named only if it then fails`, async () => {
    const { world, run, q, start } = labelled();
    const quote = start("quote", (_, task) => task.receive("price"));
    const order = start("order", async (_, task) => {
      const price = task.call("quote", quote, null);
      await task.race({ price, late: task.sleep("limit", limitMs) });
      await task.step("use the list price", () => 100);
      await (awaitsAgain ? price : task.receive("paid"));
    });
    const parent = await run(order.submit(null));
    await world.advance(5_000);
    const [{ type, id }] = await run(Array.fromAsync(quote.list()));
    const { parents } = await run(affectedBy("cancel", [{ type, id }], { q, call: {} }));
    await run(quote.handle(id).cancel());
    await world.advance(600_000);
    const fails = limitMs === HOUR || awaitsAgain;
    assert.deepEqual([parents.length, (await run(parent.status())).state], fails ? [1, "failed"] : [0, "waiting"]);
  });
}
