import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import type { CallOptions } from "../../src/client/context/call-options.ts";
import { OperationContext } from "../../src/client/context/operation-context.ts";
import { STORE_QUEUE } from "../../src/work/api/capabilities.ts";
import { type RelayTarget, relay } from "../../src/work/forwarding/relay.ts";
import { addClient } from "../jobs/program.ts";

test("a relay moves a large message whose send needs more than the first timeout", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const from = q.queue("from");
  await world.runUntil(from.send("v".repeat(1_000_000)));
  let attempts = 0;
  const send = async (_body: Uint8Array, call: CallOptions): Promise<void> => {
    attempts++;
    using ctx = new OperationContext(q.store.clock, call);
    await ctx.sleep(40_000);
  };
  const target = { name: "to", capabilities: STORE_QUEUE, raw: () => ({ send }) };
  const run = relay(from, target as unknown as RelayTarget, { untilEmpty: true });
  await world.runUntil(run.ended);
  assert.deepEqual([run.moved, attempts], [1, 2]);
});
