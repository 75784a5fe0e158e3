import assert from "node:assert/strict";
import { test } from "node:test";
import { Kv } from "../kv/kv.ts";
import { Counter } from "./counter.ts";
import { MAX_PARTS, WRITES_PER_FOLD } from "./counter-layout.ts";
import { Outcome, Participants } from "./testing/participants.ts";

const PER_WRITER = { layout: "per-writer" } as const;
const VALUE = "counter/c//value";

const upTo = (count: number) => Array.from({ length: count }, (_, at) => BigInt(at + 1));
const sorted = (values: bigint[]) => values.toSorted((a, b) => Number(a - b));

/** Creates a per-writer counter with the value 0, and writers that each have a part. */
async function setUp(count: number, seed = 1) {
  const world = new Participants(seed);
  const join = () => {
    const client = world.join(600_000);
    return { ...client, counter: new Counter(client.source, "c", PER_WRITER) };
  };
  await world.runUntil(join().counter.add(0));
  const writers = Array.from({ length: count }, join);
  for (const { counter } of writers) await world.runUntil(counter.add(0));
  const run = <T>(promise: Promise<T>) => world.runUntil(promise);
  return { world, join, writers, run, kv: Kv.on(world.client().store), parts: () => world.keys(`${VALUE}/`).length };
}

/** Applies the store's next write at once, and reports a second later that its response was lost. */
function loseResponse({ faults }: ReturnType<Participants["join"]>["store"]) {
  const latencies = [0.5, 1_000];
  faults.latencyMs = () => latencies.shift() ?? 0.5;
  faults.nextWrites("applied");
}

test("concurrent clients need one request each, whichever handles they add through", async (t) => {
  const { writers, run } = await setUp(8);
  const calls = writers.flatMap(({ store }) => [t.mock.method(store, "txn"), t.mock.method(store, "range")]);
  const adds = writers.flatMap(({ source }) => upTo(5).map(() => new Counter(source, "c", PER_WRITER).add()));
  assert.deepEqual(sorted(await run(Promise.all(adds))), upTo(40));
  assert.equal(calls.flatMap(({ mock }) => mock.calls).length, 8);
});

test("clients without the option read and update a per-writer counter, and keep either layout", async () => {
  const { world, writers, run, kv, parts } = await setUp(1);
  const { source } = world.join();
  const plain = new Counter(source, "c");
  await run(writers[0].counter.add(5));
  assert.equal(await run(new Counter(source, "c").get({ timeoutMs: 100 })), 5n);
  assert.equal(await run(new Counter(source, "c").add(-7)), -2n);
  assert.equal(await run(plain.set(10)), -2n);
  assert.deepEqual([(await run(kv.get(VALUE)))?.value, parts()], ["per-writer:10", 0]);
  assert.equal(await run(writers[0].counter.add()), 11n);
  assert.equal(await run(new Counter(source, "c", { layout: "single" }).add(0)), 11n);
  assert.equal(await run(plain.add()), 12n);
  assert.deepEqual([(await run(kv.get(VALUE)))?.value, parts()], ["12", 0]);
  assert.throws(() => new Counter(source, "c", { layout: "parts" as never }), { code: "INVALID_ARGUMENT" });
});

for (const later of ["additions", "set", "a change of layout"]) {
  test(`an addition whose response is lost returns its own result after ${later} and compaction`, async () => {
    const { world, join, writers, run } = await setUp(2);
    const [slow, other] = writers;
    await run(other.counter.add(10));
    loseResponse(slow.store);
    const adding = new Outcome(slow.counter.add());
    await world.advance(1);
    for (const { counter } of [other, other, join(), other, other]) await run(counter.add(100));
    if (later === "set") assert.equal(await run(other.counter.set(511)), 511n);
    if (later === "a change of layout") await run(new Counter(other.source, "c", { layout: "single" }).add(0));
    world.server.compact();
    assert.ok(adding.pending);
    assert.equal(await run(slow.counter.add()), 512n);
    assert.equal(adding.value, 11n);
  });
}

test("if the value is deleted after a lost response, the result comes from history, or is OUTCOME_UNKNOWN", async () => {
  for (const compacts of [false, true]) {
    const { world, writers, run, kv } = await setUp(1);
    loseResponse(writers[0].store);
    const adding = writers[0].counter.add(5).catch(({ code }) => code);
    await world.advance(1);
    await run(kv.delete(VALUE));
    if (compacts) world.server.compact();
    assert.equal(await run(adding), compacts ? "OUTCOME_UNKNOWN" : 5n);
    for (const expected of upTo(3)) assert.equal(await run(writers[0].counter.add()), expected);
  }
});

test("results are consecutive through random lost responses, folds and compactions", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const { world, writers, run } = await setUp(5, seed);
    const values: bigint[] = [];
    let compacted = 0;
    const loops = writers.map(async ({ source, store }) => {
      store.faults.latencyMs = () => 1 + world.random.below(20);
      for (let n = 0; n < 40; n++) {
        const fault = (["applied", "applied", "lost", { lateMs: 30 }] as const)[world.random.below(10)];
        if (fault !== undefined) store.faults.nextWrites(fault);
        values.push(
          await new Counter(source, "c", world.random.below(20) === 0 ? { layout: "single" } : PER_WRITER).add(),
        );
        if (world.server.keyspace.revision > compacted) world.server.compact();
        compacted = world.server.keyspace.revision;
      }
    });
    await run(Promise.all(loops));
    assert.deepEqual(sorted(values), upTo(200), `seed ${seed}`);
  }
});

test("a burst of writers that close or crash never has more than the limit of parts", async () => {
  const { world, join, run, parts } = await setUp(0);
  let most = 0;
  const adds = upTo(150).map(async (n) => {
    const { counter, source, process } = join();
    const value = await counter.add();
    most = Math.max(most, parts());
    if (n % 2n === 0n) await source.close();
    else process.kill();
    return value;
  });
  assert.deepEqual(sorted(await run(Promise.all(adds))), upTo(150));
  assert.equal(most, MAX_PARTS);
  await world.advance(700_000);
  assert.deepEqual(world.keys("counter/c//result/"), []);
  assert.equal(await run(join().counter.get()), 150n);
});

test("an expired session's additions remain, and a busy writer eventually folds its part", async () => {
  const { world, writers, run, parts } = await setUp(1);
  const [{ counter, source }] = writers;
  await run(counter.add(5));
  world.server.expire((await run(source.current())).id);
  assert.deepEqual([await run(counter.add()), parts()], [6n, 2]);
  for (let n = 0; n < WRITES_PER_FOLD; n++) await run(counter.add(0));
  assert.deepEqual([await run(counter.add()), parts()], [7n, 1]);
});

test("faster additions do not starve set, and each is counted by one set or remains", async () => {
  const { writers, run } = await setUp(5);
  const [setter, ...adders] = writers;
  setter.store.faults.latencyMs = () => 40;
  let [added, taken, isDone] = [0n, 0n, false];
  const loops = adders.map(async ({ counter, store }) => {
    store.faults.latencyMs = () => 2;
    for (; !isDone; added++) await counter.add();
  });
  for (let n = 0; n < 3; n++) taken += await run(setter.counter.set(0, { timeoutMs: 5_000 }));
  isDone = true;
  await run(Promise.all(loops));
  assert.equal(taken + (await run(setter.counter.get())), added);
});

test("a counter stays usable if a client crashes after sealing it", async () => {
  const { world, writers, run, kv } = await setUp(2);
  const [crashing, { counter }] = writers;
  await run(counter.add(5));
  loseResponse(crashing.store);
  void crashing.counter.set(100);
  await world.advance(1);
  crashing.process.kill();
  assert.equal((await run(kv.get(VALUE)))?.value, "per-writer-sealed:0");
  assert.deepEqual([await run(counter.get()), await run(counter.add())], [5n, 6n]);
});

test("values of any size are exact, and large ones are not stored in parts", async () => {
  const { writers, run, parts } = await setUp(1);
  let sum = 0n;
  for (const [amount, count] of [
    [2n ** 64n, 1],
    [-(10n ** 600n), 0],
    [1n, 0],
    [10n ** 600n, 0],
    [1n, 1],
  ] as const) {
    sum += amount;
    assert.deepEqual([await run(writers[0].counter.add(amount)), parts()], [sum, count]);
  }
});

test("an addition that timed out during an outage is not applied later", async () => {
  const { world, writers, run } = await setUp(1);
  const [{ counter, store }] = writers;
  store.faults.refuse(30_000);
  await assert.rejects(run(counter.add(5, { timeoutMs: 1_000 })), { code: "OUTCOME_UNKNOWN" });
  await world.advance(60_000);
  assert.equal(await run(counter.add()), 1n);
});

test("a damaged part is reported as MISMATCH only by calls that wrote nothing", async () => {
  const { writers, run, kv } = await setUp(1);
  const [{ counter }] = writers;
  await run(kv.put(`${VALUE}/x`, "text"));
  await assert.rejects(run(counter.add()), { code: "OUTCOME_UNKNOWN" });
  await assert.rejects(run(counter.add()), { code: "MISMATCH", message: /value\/x/ });
  await run(kv.delete(`${VALUE}/x`));
  assert.equal(await run(counter.get()), 1n);
});
