import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../api/quorate.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { defineTypes } from "./module.ts";

test("a module's handlers and batch handlers can name a follower that it defines later", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const followed: string[] = [];
  const failing = { handler: () => assert.fail("broken"), attempts: 1, whenEnded: { failed: "alert" } };
  const handlers = {
    single: failing,
    batched: { ...failing, batch: { size: 1 } },
    alert: ({ type, id, reason }) => void followed.push(`${type} ${id} ${reason.includes("broken")}`),
  };
  for (const { start } of defineTypes(q, handlers, "jobs.ts")) start().on("failed", () => {});
  for (const type of ["single", "batched"]) await world.runUntil(q.tasks.type(type).submit(null, { id: "a" }));
  await world.advance(5_000);
  assert.deepEqual(followed.sort(), ["batched a true", "single a true"]);
});
