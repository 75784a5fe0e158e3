/** When a counter changes its layout by itself, and what that costs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Kv } from "../kv/kv.ts";
import { Counter } from "./counter.ts";
import { type CounterOptions, KEEP_LAYOUT } from "./counter-options.ts";
import { Outcome, Participants } from "./testing/participants.ts";

const VALUE = "counter/c//value";

function setUp(clients: number, options?: CounterOptions) {
  const world = new Participants();
  const seen = { requests: 0 };
  const writers = Array.from({ length: clients }, () => {
    const { source, store } = world.join(600_000);
    store.faults.latencyMs = () => 1 + world.random.below(100) / 50;
    for (const method of ["range", "txn"]) {
      const send = store[method].bind(store);
      store[method] = (...args) => {
        seen.requests++;
        return send(...args);
      };
    }
    return { store, counter: () => new Counter(source, "c", options) };
  });
  const kv = Kv.on(world.client().store);
  const run = <T>(promise: Promise<T>) => world.runUntil(promise);
  const contend = async (adds: number) => {
    const loops = writers.map(async ({ counter }) => {
      for (let n = 0; n < adds; n++) await counter().add();
    });
    await run(Promise.all(loops));
  };
  return { world, writers, seen, run, contend, stored: async () => (await run(kv.get(VALUE)))?.value ?? "" };
}

test("8 clients convert a counter, and then need at most 1.2 requests for each addition", async () => {
  const { writers, seen, run, contend, stored } = setUp(8);
  await contend(100);
  assert.match(await stored(), /^per-writer:/);
  assert.ok(seen.requests <= 1.2 * 800, `${seen.requests} requests`);
  assert.equal(await run(writers[0].counter().get()), 800n);
});

test("one caller needs one request for each addition, which changes only the value and its marker", async (t) => {
  const { writers, seen, contend, stored } = setUp(1);
  await contend(1);
  seen.requests = 0;
  const txn = t.mock.method(writers[0].store, "txn");
  await contend(20);
  assert.deepEqual([seen.requests, await stored()], [20, "21"]);
  for (const call of txn.mock.calls)
    assert.deepEqual(
      call.arguments[0].success.map(({ type }) => type),
      ["put", "put"],
    );
});

test("clients that take turns keep the single key, also if their responses are lost", async () => {
  const { writers, run, stored } = setUp(3);
  for (let n = 0; n < 30; n++) {
    const { store, counter } = writers[n % 3];
    if (n % 4 === 3) store.faults.nextWrites("lost", "applied", "applied");
    await run(counter().add());
  }
  assert.equal(await stored(), "30");
});

test("a client's concurrent updates apply in the order of the calls, and keep the single key", async () => {
  const { writers, run, stored } = setUp(1);
  const [{ counter }] = writers;
  const calls = [counter().add(1), counter().set(10), counter().add(5), counter().set(100), counter().add(-1)];
  assert.deepEqual(await run(Promise.all(calls)), [1n, 1n, 15n, 15n, 99n]);
  assert.equal(await stored(), "99");
});

for (const [name, options] of [
  ['layout: "single"', { layout: "single" }],
  ["the CLI's options", KEEP_LAYOUT],
] as const) {
  test(`conflicts do not convert a counter with ${name}`, async () => {
    const { contend, stored } = setUp(8, options);
    await contend(10);
    assert.equal(await stored(), "80");
  });
}

test("the CLI's options do not convert a per-writer counter back", async () => {
  const { world, run, contend, stored } = setUp(1, { layout: "per-writer" });
  await contend(1);
  const counter = new Counter(world.join().source, "c", KEEP_LAYOUT);
  assert.deepEqual([await run(counter.add()), await run(counter.set(7)), await stored()], [2n, 2n, "per-writer:7"]);
});

test("a client with many callers lets a somewhat slower one write to the single key", async () => {
  const { writers, run } = setUp(2, { layout: "single" });
  const [busy, slow] = writers;
  busy.store.faults.latencyMs = () => 2;
  slow.store.faults.latencyMs = () => 2.7;
  let isDone = false;
  const loops = [1, 2, 3].map(async () => {
    // oxlint-disable-next-line no-unmodified-loop-condition
    while (!isDone) await busy.counter().add(0);
  });
  await run(busy.counter().add(0));
  for (const expected of [1n, 2n, 3n]) assert.equal(await run(slow.counter().add(1, { timeoutMs: 2_000 })), expected);
  isDone = true;
  await run(Promise.all(loops));
});

test("a caller that gives up before its batch is sent has no effect, and the others continue", async () => {
  const { world, writers, run, stored } = setUp(1);
  const [{ counter, store }] = writers;
  store.faults.latencyMs = () => 10;
  const controller = new AbortController();
  const [timed, aborted, patient] = [
    new Outcome(counter().add(1, { timeoutMs: 5 })),
    new Outcome(counter().add(10, { signal: controller.signal })),
    new Outcome(counter().add(100)),
  ];
  await world.advance(6);
  controller.abort();
  await run(patient.settled);
  assert.deepEqual([timed.code, aborted.code, patient.value, await stored()], ["TIMEOUT", "ABORTED", 100n, "100"]);
});
