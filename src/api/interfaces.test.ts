import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../client/connection/testing/memory-world.ts";
import type * as neutral from "../client/coordination/interfaces.ts";
import { connect } from "./connect.ts";
import { Quorate } from "./quorate.ts";

type Complete = neutral.CoordinationClient &
  neutral.ReadWriteLockProvider &
  neutral.SemaphoreProvider &
  neutral.WeightedSemaphoreProvider &
  neutral.CounterProvider &
  neutral.RateLimiterProvider;

test("Quorate satisfies the backend-neutral interfaces, and replaces a crashed lock holder within takeoverMs", async () => {
  const world = new MemoryWorld();
  const { store, process } = world.client();
  const q: neutral.WithStatus<Complete> = new Quorate(store, { sessionTtlMs: 3_500 });
  const first = await world.runUntil(q.lock("a").acquire());
  process.kill();
  const next = new Quorate(world.client().store).lock("a").acquire({ timeoutMs: q.capabilities.takeoverMs });
  assert.ok((await world.runUntil(next)).fence > first.fence);
});

test("connect rejects another backend's URL and names the entry point to import", async () => {
  await assert.rejects(connect("rediss://:secret@127.0.0.1"), {
    code: "INVALID_ARGUMENT",
    message: /"quorate\/redis"/,
  });
  await assert.rejects(connect([new URL("zookeeper://127.0.0.1")]), /"quorate\/zookeeper"/);
});
