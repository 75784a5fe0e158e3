/** A caller that is already waiting gets its own task's outcome or an error, and never that of a later task with its ID. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";

/** Runs the task "March" while its caller is frozen. Returns what the caller gets after `meanwhile`. */
async function frozenCaller(handler, meanwhile) {
  const world = new MemoryWorld();
  const run = (promise) => world.runUntil(promise);
  const { store, process } = world.client();
  const handle = await run(new Quorate(store).tasks.type("t").submit("March", { id: "a" }));
  const result = handle.result().catch((error) => error);
  await world.advance(1_000);
  process.pause();
  const type = new Quorate(world.client().store).tasks.define("t", handler, { attempts: 1 });
  type.start().on("failed", () => undefined);
  await world.advance(1_000);
  const reuse = async () => {
    assert.equal(await run(type.handle("a").remove()), true);
    await run(type.submit("April", { id: "a" }));
    await world.advance(1_000);
  };
  await meanwhile({ world, store, reuse });
  process.resume();
  return await run(result);
}

for (const size of [10, 2_000, 1_500_000]) {
  const handler = (month) => month.padEnd(size);

  test(`a result of ${size} bytes is the caller's own after its ID was reused`, async () => {
    assert.equal((await frozenCaller(handler, ({ reuse }) => reuse())).trim(), "March");
  });

  test(`a result of ${size} bytes is read after a compaction`, async () => {
    const result = await frozenCaller(handler, async ({ world }) => {
      await world.runUntil(new Quorate(world.client().store).kv.put("other", "1"));
      world.server.compact();
    });
    assert.equal(result.trim(), "March");
  });
}

test("a large result that is gone from the history is an error", async () => {
  const error = await frozenCaller(
    (month) => month.padEnd(2_000),
    async ({ world, reuse }) => {
      await reuse();
      world.server.compact();
    },
  );
  assert.equal(error.code, "TASK_UNKNOWN");
});

test("a failure does not get the later task's error as its cause", async () => {
  const error = await frozenCaller(
    (month) => Promise.reject(new Error(month)),
    ({ reuse }) => reuse(),
  );
  assert.match(error.message, /March/);
  assert.doesNotMatch(error.cause?.message ?? "", /April/);
});
