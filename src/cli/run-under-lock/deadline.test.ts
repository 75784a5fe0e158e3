import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { Session } from "../../client/session/session.ts";
import { Deadline } from "./deadline.ts";

async function setUp(graceMs: number) {
  const world = new MemoryWorld();
  const { store, process } = world.client();
  const session = await world.runUntil(Session.open(store, { ttlMs: 10_000 }));
  const remainingTimes: number[] = [];
  const near: { readonly at: number; readonly held: boolean }[] = [];
  const deadline = new Deadline({ lease: session, clock: store.clock }, graceMs, {
    onChange: (remainingMs) => void remainingTimes.push(remainingMs),
    onExpiring: () => void near.push({ at: store.clock.now(), held: session.check() }),
  });
  return { world, store, process, session, deadline, remainingTimes, near };
}

test("reports the new deadline soon after each renewal", async () => {
  const { world, remainingTimes, near } = await setUp(3_000);
  await world.advance(60_000);
  // The lease is renewed three times per TTL.
  assert.ok(remainingTimes.length >= 17 && remainingTimes.length <= 20, `notified ${remainingTimes.length} times`);
  // Each renewal is detected within a tenth of the TTL.
  for (const remainingMs of remainingTimes)
    assert.ok(remainingMs > 8_500 && remainingMs <= 10_000, `${remainingMs} ms are left`);
  assert.deepEqual(near, []);
});

test("calls onExpiring once, a grace period before the deadline, if renewals fail", async () => {
  const { world, store, session, near } = await setUp(3_000);
  store.faults.refuse(60_000);
  const { heldUntil } = session;
  await world.advance(30_000);
  assert.deepEqual(
    near.map(({ at, held }) => [heldUntil - at, held]),
    [[3_000, true]],
  );
});

test("a process that was paused past the deadline is notified as soon as it resumes", async () => {
  const { world, process, near } = await setUp(1_000);
  process.pause();
  await world.advance(30_000);
  assert.deepEqual(near, []);
  process.resume();
  await world.advance(100);
  assert.deepEqual(
    near.map(({ held }) => held),
    [false],
  );
});

test("does not call onExpiring after it is disposed", async () => {
  const { world, store, deadline, near } = await setUp(1_000);
  deadline[Symbol.dispose]();
  store.faults.refuse(60_000);
  await world.advance(30_000);
  assert.deepEqual(near, []);
});
