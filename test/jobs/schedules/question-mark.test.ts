/** `?` in a cron pattern, which tells Amazon's order of the fields from Quorate's. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { Quorate } from "../../../src/core.ts";

const REFUSED = { code: "INVALID_ARGUMENT", message: /"\?" is allowed only.*EventBridge/ };

function setUp() {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  return { world, q, put: (cron) => world.runUntil(q.schedules.put("invoices", { cron, task: "invoice" })) };
}

test("a new pattern may have ? only in its day fields", async () => {
  const { put } = setUp();
  for (const cron of ["0 8 1 * ? *", "0 12 * * ? *", "0 8 ? * * *", "0 18 ? * 2 *", "? 8 * * *", "0 8 1 ? *"])
    await assert.rejects(put(cron), REFUSED, cron);
  for (const cron of ["0 8 1 * ?", "0 8 ? * MON", "0 0 8 1 * ?", "0 0 8 ? * MON", "@daily"])
    assert.equal(typeof (await put(cron)), "number", cron);
});

test("a stored schedule with such a pattern keeps running, and can be put again", async () => {
  const { world, q, put } = setUp();
  await put("0 * * * * *");
  const [{ key, value }] = await world.runUntil(Array.fromAsync(q.kv.range({ prefix: "schedule/" })));
  await world.runUntil(q.kv.put(key, value.replace("0 * * * * *", "0 * * * ? *")));
  await put("0 * * * ? *");
  await assert.rejects(put("1 * * * ? *"), REFUSED);
  void q.schedules.run();
  await world.advance(120_000);
  assert.ok((await world.runUntil(q.tasks.type("invoice").counts())).waiting >= 2);
});
