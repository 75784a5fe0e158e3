/** The progress of calls with a cost while the limiter has capacity. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type LimiterClient, Limiters } from "../testing/limiters.ts";
import { Outcome } from "../testing/participants.ts";

const AMPLE = { limit: 1e9, windowMs: 60_000 };

/** Makes a call every `intervalMs`, by each client in turn. Returns how long each has waited, which grows while it waits. */
async function steadyLoad(
  world: Limiters,
  clients: readonly LimiterClient[],
  { calls, intervalMs }: { readonly calls: number; readonly intervalMs: number },
  call: (client: LimiterClient, at: number) => Promise<unknown>,
): Promise<number[]> {
  const spans: { readonly from: number; to?: number }[] = [];
  for (let at = 0; at < calls; at++) {
    const span: (typeof spans)[0] = { from: world.timeline.now };
    spans.push(span);
    void call(clients[at % clients.length] as LimiterClient, at).then(() => (span.to = world.timeline.now));
    await world.advance(intervalMs);
  }
  return spans.map(({ from, to = world.timeline.now }) => to - from);
}

function distantClient(world: Limiters, rate = AMPLE): LimiterClient {
  const client = world.limiterClient(rate);
  client.store.faults.latencyMs = () => 40;
  return client;
}

/** Costs without a common divisor, so that a count cannot anticipate those of others. */
function unevenCost(at: number): { readonly cost: number } {
  return { cost: 1 + ((at * 17) % 40) };
}

for (const [title, limit, interrupt] of [
  ["a pause", 10_000, ({ limiter }: LimiterClient) => limiter.pause(1_000)],
  ["a full window", 10_000, ({ limiter }: LimiterClient) => limiter.acquire({ cost: 10_000 })],
  ["a backlog of two windows", 100, ({ limiter }: LimiterClient) => limiter.pause(5_000)],
] as const) {
  test(`a steady load recovers from ${title}`, async () => {
    const world = new Limiters();
    const clients = world.three({ limit, windowMs: 1_000 });
    for (const { store } of clients) store.faults.latencyMs = () => 10;
    await world.runUntil(interrupt(clients[0]));
    const load = { calls: 560, intervalMs: 25 };
    const waits = await steadyLoad(world, clients, load, ({ limiter }) => limiter.acquire({ cost: 1 }));
    assert.ok(Math.max(...waits.slice(-80)) < 200, `the last calls waited ${Math.max(...waits.slice(-80))} ms`);
    assert.deepEqual(world.keys("rate/r//wait/"), []);
  });
}

test("the queue of busy clients empties although their watches are slow", async () => {
  const world = new Limiters();
  const clients = world.three(AMPLE);
  for (const { store } of clients) {
    const watch = store.watch.bind(store);
    store.watch = async function* (...args) {
      for await (const response of watch(...args)) {
        if (response.events.some(({ type }) => type === "delete"))
          await new Promise<void>((resolve) => store.clock.after(200, resolve));
        yield response;
      }
    };
  }
  await world.runUntil(clients[0].limiter.pause(100));
  const load = { calls: 400, intervalMs: 4 };
  const waits = await steadyLoad(world, clients, load, ({ limiter }) => limiter.acquire({ cost: 1 }));
  assert.ok(Math.max(...waits.slice(-100)) < 20, `the last calls waited ${Math.max(...waits.slice(-100))} ms`);
});

/** Leaves a waiter with a cost of 60 at the head of the queue, whose process does not run. */
async function behindFrozenWaiter(): Promise<[Limiters, LimiterClient]> {
  const world = new Limiters();
  const [frozen, other] = world.three({ limit: 100, windowMs: 60_000 });
  await world.runUntil(other.limiter.pause(60_000));
  void frozen.limiter.acquire({ cost: 60 });
  await world.advance(100);
  frozen.process.pause();
  await world.runUntil(other.limiter.resume());
  return [world, other];
}

test("a call passes a waiter only if the window has capacity for both", async () => {
  const [world, { limiter }] = await behindFrozenWaiter();
  const acquire = (cost: number) => world.runUntil(limiter.acquire({ cost, timeoutMs: 100 }));
  await assert.rejects(acquire(41), { code: "TIMEOUT" });
  await acquire(30);
  await assert.rejects(acquire(11), { code: "TIMEOUT" });
  await acquire(10);
});

test("a client passes one oldest waiter eight times", async () => {
  const [world, { limiter }] = await behindFrozenWaiter();
  const acquire = () => world.runUntil(limiter.acquire({ cost: 1, timeoutMs: 100 }));
  for (let pass = 0; pass < 8; pass++) await acquire();
  await assert.rejects(acquire(), { code: "TIMEOUT" });
});

for (const nearClients of [3, 20]) {
  test(`a distant call that loses every race is admitted beside ${nearClients} near clients`, async () => {
    const world = new Limiters();
    const near = Array.from({ length: nearClients }, () => world.limiterClient(AMPLE));
    const distant = new Outcome(
      distantClient(world)
        .limiter.acquire({ cost: 500 })
        .then(() => true),
    );
    const load = { calls: 500, intervalMs: 10 };
    const waits = await steadyLoad(world, near, load, ({ limiter }, at) => limiter.acquire(unevenCost(at)));
    assert.equal(distant.value, true);
    assert.ok(Math.max(...waits.slice(-50)) < 20);
  });
}

test("a distant call that loses its races to tryAcquire() does not block the other waiters", async () => {
  const world = new Limiters();
  const [a, b, unordered] = world.three(AMPLE);
  void distantClient(world).limiter.acquire({ cost: 500 });
  const waits = await steadyLoad(world, [a, b], { calls: 500, intervalMs: 10 }, ({ limiter }, at) => {
    void unordered.limiter.tryAcquire(unevenCost(at + 1));
    return limiter.acquire(unevenCost(at));
  });
  assert.ok(Math.max(...waits) > 100, "the distant call has never joined the queue");
  assert.ok(Math.max(...waits) < 1_500 && Math.max(...waits.slice(-200)) < 50);
});

test("calls with timeoutMs: 0 do not fail for lost races", async () => {
  const world = new Limiters();
  const clients = Array.from({ length: 8 }, () => world.limiterClient(AMPLE));
  let left = 200;
  const callers = clients.map(async ({ limiter, store }) => {
    store.faults.latencyMs = () => 0.4 + (store.random.uint32() % 20) / 100;
    while (left-- > 0) await limiter.acquire({ cost: 1 + (store.random.uint32() % 1_000), timeoutMs: 0 });
  });
  await world.runUntil(Promise.all(callers));
  assert.equal(world.server.keyspace.leases.size, 1, "a client has opened a session to wait");
});

test("a call with timeoutMs: 0 passes its own client's waiter if the window has capacity for both", async () => {
  const [world, { limiter }] = await behindFrozenWaiter();
  const large = new AbortController();
  const waiting = [limiter.acquire({ cost: 41, signal: large.signal }), limiter.acquire({ cost: 10 })];
  await world.advance(100);
  await assert.rejects(world.runUntil(limiter.acquire({ cost: 1, timeoutMs: 0 })), { code: "TIMEOUT" });
  large.abort();
  await assert.rejects(world.runUntil(waiting[0] as Promise<void>), { code: "ABORTED" });
  await world.advance(100);
  await assert.rejects(world.runUntil(limiter.acquire({ cost: 31, timeoutMs: 0 })), { code: "TIMEOUT" });
  await world.runUntil(limiter.acquire({ cost: 30, timeoutMs: 0 }));
});
