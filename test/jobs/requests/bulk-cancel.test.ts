/** A connection combines only the reads that are made in the background. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { BACKGROUND } from "../../../src/shared/arguments/background.ts";
import { addClient } from "../program.ts";

test("a bulk cancellation makes no request for each task that cannot be shared", async (t) => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const type = q.tasks.type("mail");
  await world.runUntil(type.submitAll(Array.from({ length: 200 }, (_, input) => ({ input }))));
  const txn = t.mock.method(store, "txn");
  assert.equal(await world.runUntil(type.cancelAll()), 200);
  const unshared = txn.mock.calls.filter(({ arguments: [, options] }) => options?.[BACKGROUND] !== true).length;
  assert.ok(unshared > 0 && unshared <= 60, `${unshared} requests`);
});

test("the cancellation of a task without steps does not look for descendants", async (t) => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const type = q.tasks.type("mail");
  await world.runUntil(type.submitAll(["first", "second"].map((id) => ({ id, input: null }))));
  await world.runUntil(type.handle("first").cancel());
  const calls = [t.mock.method(store, "txn"), t.mock.method(store, "range")];
  assert.equal(await world.runUntil(type.handle("second").cancel()), true);
  const requests = calls.reduce((sum, { mock }) => sum + mock.callCount(), 0);
  assert.ok(requests <= 4, `${requests} requests`);
  assert.equal((await world.runUntil(type.handle("second").status())).state, "cancelled");
});
