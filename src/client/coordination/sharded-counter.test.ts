import assert from "node:assert/strict";
import { test } from "node:test";
import { streamFrom } from "../../simulator/virtual/random.ts";
import { ShardedCounter } from "./sharded-counter.ts";
import { Outcome, Participants } from "./testing/participants.ts";

async function setUp(shards = 16) {
  const world = new Participants();
  const { source, store } = world.join(600_000);
  const open = () => new ShardedCounter(source, "a", { shards });
  await world.runUntil(open().add(0));
  const ranges = test.mock.method(store, "range").mock;
  const txns = test.mock.method(store, "txn").mock;
  return { world, store, open, requests: () => ranges.callCount() + txns.callCount() };
}

test("concurrent additions share one read and one write, whichever handle they use", async () => {
  const { world, open, requests } = await setUp();
  await world.runUntil(Promise.all(Array.from({ length: 100 }, (_, n) => open().add(n))));
  assert.equal(requests(), 2);
  assert.equal(await world.runUntil(open().get()), 4_950n);
});

test("a lone caller reads a shard once, and then sends one request for each addition", async () => {
  const { world, open, requests } = await setUp(1);
  const counter = open();
  for (let n = 0; n < 20; n++) await world.runUntil(counter.add());
  assert.equal(requests(), 21);
});

test("an addition that times out before its batch is sent has no effect, and one in flight has an unknown outcome", async () => {
  const { world, store, open } = await setUp();
  store.faults.latencyMs = () => 10;
  const adds = [open().add(1, { timeoutMs: 5 }), open().add(10)].map((add) => new Outcome(add));
  await world.advance(1_000);
  const counter = open();
  adds.push(new Outcome(counter.add(100, { timeoutMs: 25 })), new Outcome(counter.add(1_000)));
  await world.advance(1_000);
  assert.deepEqual(
    adds.map(({ code }) => code),
    ["TIMEOUT", undefined, "OUTCOME_UNKNOWN", undefined],
  );
  assert.equal(await world.runUntil(counter.get()), 1_110n);
});

test("a busy client does not starve another one of a sole shard", async () => {
  const { world, store, open } = await setUp(1);
  const other = world.join(600_000);
  store.faults.latencyMs = () => 2;
  other.store.faults.latencyMs = () => 3;
  const counter = open();
  let isDone = false;
  const callers = Array.from({ length: 4 }, async (_, n) => {
    await new Promise<void>((resolve) => store.clock.after(n, resolve));
    while (!isDone) await counter.add();
  });
  const slow = new ShardedCounter(other.source, "a", { shards: 1 });
  for (let n = 0; n < 5; n++) await world.runUntil(slow.add(1, { timeoutMs: 5_000 }));
  isDone = true;
  await world.runUntil(Promise.all(callers));
});

test("with conflicts, timeouts and lost responses, each addition counts as its result says", async () => {
  const codes = new Set<string | undefined>();
  for (let seed = 1; seed <= 20; seed++) {
    const world = new Participants(seed);
    const random = streamFrom(world.random);
    const adds: Promise<string | undefined>[] = [];
    const clients = Array.from({ length: 3 }, () => world.join(600_000));
    for (const { store } of clients) store.faults.latencyMs = () => random.between(1, 6);
    for (let n = 0; n < 90; n++) {
      const { source, store } = clients[n % 3] as (typeof clients)[number];
      if (random.bernoulli(0.05)) store.faults.nextWrites(random.bernoulli(0.5) ? "applied" : "lost");
      const options = random.bernoulli(0.5) ? { timeoutMs: random.between(1, 60) } : {};
      // Each addition has its own pair of bits, so the sum shows how often it was applied.
      const add = new ShardedCounter(source, "a", { shards: 2 }).add(4n ** BigInt(n), options);
      adds.push(
        add.then(
          () => undefined,
          ({ code }) => code,
        ),
      );
      await world.advance(random.between(0, 4));
    }
    const results = await world.runUntil(Promise.all(adds));
    await world.advance(30_000);
    const sum = await world.runUntil(new ShardedCounter(world.join().source, "a").get());
    for (const [n, code] of results.entries()) {
      codes.add(code);
      const allowed = code === undefined ? [1n] : code === "TIMEOUT" ? [0n] : [0n, 1n];
      assert.ok(allowed.includes((sum >> BigInt(2 * n)) & 3n), `seed ${seed}, addition ${n}: ${code}`);
    }
  }
  assert.deepEqual(codes, new Set([undefined, "TIMEOUT", "OUTCOME_UNKNOWN"]));
});
