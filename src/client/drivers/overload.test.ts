import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuorateError } from "../../errors.ts";
import { type FakeClient, type FakeOptions, FakeWorld } from "./testing/fake-backend.ts";

const TIMED = { timeoutMs: 2_000 };
const SECONDS = 12;
const nothing = async (): Promise<void> => undefined;

/** Connects through a FIFO link that carries 40 requests and their responses per second. */
function connectSlowly(world: FakeWorld, options?: FakeOptions): FakeClient {
  const client = world.connect(options);
  let freeAt = 0;
  client.backend.delayMs = () => {
    freeAt = Math.max(freeAt, world.clock.now()) + 12.5;
    return freeAt - world.clock.now();
  };
  return client;
}

/** Calls at twice the capacity, asserts the rate of the second half, and returns the outcome of each call. */
async function overload(
  world: FakeWorld,
  capacity: number,
  call: (index: number) => Promise<unknown>,
): Promise<string[]> {
  const calls: Promise<string>[] = [];
  let completed = 0;
  for (let index = 0; index < 2 * capacity * SECONDS; index++) {
    if (index === capacity * SECONDS) completed = 0;
    const succeeded = (): string => {
      completed++;
      return "ok";
    };
    calls.push(call(index).then(succeeded, (error: QuorateError) => error.code));
    await world.advance(500 / capacity);
  }
  assert.ok(completed >= (0.7 * capacity * SECONDS) / 2, `${completed} of ${(capacity * SECONDS) / 2} calls completed`);
  return await world.runUntil(Promise.all(calls));
}

test("locks complete at twice the capacity, and a held lock is renewed", async () => {
  const world = new FakeWorld();
  const { q } = connectSlowly(world, { sharedSession: true });
  const held = await world.runUntil(q.lock("held").acquire());
  await overload(world, 20, (index) => q.lock(`lock-${index}`).run(nothing, TIMED));
  held.assertHeld();
});

test("writes keep their order under overload, and a shed one has no effect", async () => {
  const world = new FakeWorld();
  const counter = connectSlowly(world).q.counter("a");
  const values: number[] = [];
  const outcomes = await overload(world, 40, async (index) => {
    values[index] = Number(await counter.add(1, TIMED));
  });
  await world.advance(5_000);
  assert.equal(Number(world.count), outcomes.filter((code) => code !== "TIMEOUT").length);
  assert.deepEqual(
    values.flat(),
    values.flat().sort((a, b) => a - b),
  );
});

test("a contended lock is granted in order at twice the capacity, and to every call without a deadline", async () => {
  const world = new FakeWorld();
  const { q } = connectSlowly(world, { localQueue: "untilReleased" });
  const order: number[] = [];
  const outcomes = await overload(world, 20, (index) =>
    q.lock("a").run(async () => order.push(index), index % 20 === 0 ? {} : TIMED),
  );
  assert.deepEqual(new Set(outcomes), new Set(["ok", "TIMEOUT"]));
  assert.ok(outcomes.every((code, index) => index % 20 !== 0 || code === "ok"));
  assert.deepEqual(
    order,
    order.toSorted((a, b) => a - b),
  );
});

test("a burst does not cost a holder its lock, and calls without a deadline all complete", async () => {
  const world = new FakeWorld();
  const { q } = connectSlowly(world, { sharedSession: true });
  const held = await world.runUntil(q.lock("held").acquire());
  await world.runUntil(Promise.all(Array.from({ length: 300 }, (_, index) => q.lock(`lock-${index}`).run(nothing))));
  held.assertHeld();
});

test("a waiter keeps its position close to its deadline if none has timed out", async () => {
  const world = new FakeWorld();
  const { q } = connectSlowly(world, { localQueue: "untilReleased" });
  const held = await world.runUntil(q.lock("a").acquire());
  const waiters = [2_000, 2_000, 60_000].map((timeoutMs) => q.lock("a").run(async ({ fence }) => fence, { timeoutMs }));
  await world.advance(1_880);
  void held.release();
  assert.deepEqual(await world.runUntil(Promise.all(waiters)), [2n, 3n, 4n]);
});

test("claims that wait for a holder delay no other call", async () => {
  const world = new FakeWorld();
  const { q } = world.connect();
  await world.runUntil(q.lock("a").acquire());
  const waiters = Promise.allSettled(Array.from({ length: 100 }, () => q.lock("a").acquire({ timeoutMs: 100 })));
  await world.advance(20);
  assert.equal(await world.runUntil(q.counter("b").add(1, { timeoutMs: 5 })), 1n);
  await world.runUntil(waiters);
});

for (const latencyMs of [600, 1_200]) {
  test(`all calls complete again after the server's latency has risen to ${latencyMs} ms`, async () => {
    const world = new FakeWorld();
    const { q, backend } = world.connect();
    await world.runUntil(q.counter("a").get());
    backend.delayMs = () => latencyMs / 2;
    const calls: Promise<boolean>[] = [];
    for (let index = 0; index < 600; index++) {
      calls.push(
        q
          .counter("a")
          .get(TIMED)
          .then(
            () => true,
            () => false,
          ),
      );
      await world.advance(50);
    }
    assert.deepEqual(new Set(await world.runUntil(Promise.all(calls.slice(500)))), new Set([true]));
  });
}

test("an abandoned claim counts as load until its request ends", async () => {
  const world = new FakeWorld();
  const { q, backend } = world.connect();
  // A near server gets a burst in parts.
  backend.delayMs = () => 20;
  await world.runUntil(q.counter("a").get());
  backend.delayMs = () => 300;
  const stop = new AbortController();
  const { signal } = stop;
  const claims = Promise.allSettled(Array.from({ length: 32 }, (_, index) => q.lock(`${index}`).acquire({ signal })));
  await world.advance(10);
  const added = q.counter("a").add(1);
  stop.abort();
  await world.runUntil(claims);
  await world.advance(400);
  assert.equal(world.count, 0n);
  assert.equal(await world.runUntil(added), 1n);
});
