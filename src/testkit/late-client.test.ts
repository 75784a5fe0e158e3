import assert from "node:assert/strict";
import { test } from "node:test";
import { testCluster } from "./test-cluster.ts";

test("a client that connects after time has advanced has the same time as the others", async () => {
  await using cluster = await testCluster({ members: 1 });
  const early = await cluster.connect();
  await cluster.advance(480_000);
  const late = await cluster.connect();
  assert.equal(late.store.clock.wallClock(), early.store.clock.wallClock());
});
