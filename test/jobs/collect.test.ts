/** Tests the options `maxWaitMs` and `collect` of a debounced task. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { json } from "../../src/client/kv/codec.ts";
import { rangeRequest } from "../../src/client/kv/requests.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { addClient, type TestClient } from "./program.ts";

const collecting = (maxItems = 100, others = {}) => ({
  debounce: { key: "user", windowMs: 1_000, collect: { maxItems }, ...others },
});
const range = (length: number) => Array.from({ length }, (_, n) => n);

function scenario(name: string, body: (client: TestClient, world: MemoryWorld) => Promise<void>): void {
  test(name, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world), world));
  });
}

/** Runs all tasks of the type "t", and returns their inputs. */
async function inputsOf({ q, sleep }: TestClient, options = {}) {
  const inputs = [];
  await using _worker = q.tasks.type("t", options).work((input) => void inputs.push(input));
  await sleep(30_000);
  return inputs;
}

scenario(
  "maxWaitMs ends a window that keeps restarting, counted from any client's first submission",
  async (a, world) => {
    const clients = [a, addClient(world)];
    const startedAt = a.store.clock.now();
    const runs = [];
    await using _worker = a.q.tasks.type("t").work((n) => void runs.push([n, a.store.clock.now() - startedAt]));
    for (const n of range(8)) {
      await clients[n % 2].q.tasks.type("t").submit(n, { debounce: { key: "k", windowMs: 1_000, maxWaitMs: 2_500 } });
      await a.sleep(700);
    }
    await a.sleep(5_000);
    assert.deepEqual(
      runs.map(([n]) => n),
      [3, 7],
    );
    assert.ok(runs[0][1] >= 2_499 && runs[0][1] < 2_700, String(runs[0][1]));
  },
);

scenario("items keep their order and types, and a plain submission does not replace them", async (client) => {
  const type = client.q.tasks.type("t");
  const first = await type.submit([new Date(1)], collecting());
  await type.submit("plain", { debounce: { key: "user", windowMs: 5_000 } });
  const second = await type.submit([2n, new Set([3])], collecting());
  assert.deepEqual([first.duplicate, second.duplicate, second.id], [false, true, first.id]);
  assert.deepEqual(await inputsOf(client), [[new Date(1), 2n, new Set([3])], "plain"]);
});

scenario("concurrent items share a write, and full tasks run in order", async (client) => {
  const type = client.q.tasks.type("t");
  await type.submit(["warm"], { debounce: { ...collecting().debounce, key: "other", windowMs: 1 } });
  const revision = async () => (await client.store.txn({ compare: [], success: [], failure: [] })).header.revision;
  const before = await revision();
  const options = { ...collecting(), key: "user" };
  const handles = await Promise.all(range(250).map((n) => client.q.tasks.type("t").submit([n], options)));
  assert.equal((await revision()) - before, 3);
  assert.equal(handles.filter(({ duplicate }) => !duplicate).length, 3);
  const [, ...inputs] = await inputsOf(client, { perKey: { concurrency: 1 } });
  assert.deepEqual(inputs, [range(100), range(200).slice(100), range(250).slice(200)]);
});

scenario("a shorter window does not let items overtake a full task", async (client) => {
  const type = client.q.tasks.type("t");
  await type.submit([1, 2], { ...collecting(2, { windowMs: 10_000 }), key: "k" });
  await type.submit([3], { ...collecting(2, { maxWaitMs: 5 }), key: "k" });
  assert.deepEqual(await inputsOf(client, { perKey: { concurrency: 1 } }), [[1, 2], [3]]);
});

scenario("a task is due as its last submission asks", async ({ q, sleep }) => {
  const [type, got] = [q.tasks.type("t"), []];
  await using _worker = type.work((items) => void got.push(items));
  await type.submit([1], collecting(10, { windowMs: 3_600_000 }));
  await type.submit([2], collecting(10, { windowMs: 3_600_000, maxWaitMs: 5_000 }));
  await sleep(4_000);
  assert.deepEqual(got, []);
  await sleep(2_000);
  assert.deepEqual(got, [[1, 2]]);
});

scenario("a task that waits for an earlier one keeps collecting, and stays behind it", async ({ q, sleep }) => {
  const [type, got] = [q.tasks.type("t"), []];
  await using _worker = type.work((items) => void got.push(items));
  await type.submit([1, 2, 3], collecting(3, { windowMs: 450_000 }));
  await type.submit([4], collecting(3, { windowMs: 5_000 }));
  await sleep(300_000);
  await type.submit([5], collecting(3, { windowMs: 3_600_000 }));
  await type.submit([6], collecting(3, { windowMs: 5_000 }));
  await sleep(140_000);
  assert.deepEqual(got, []);
  await sleep(20_000);
  assert.deepEqual(got, [
    [1, 2, 3],
    [4, 5, 6],
  ]);
});

scenario(
  "each item of several clients is in one task, despite lost responses and skewed clocks",
  async (first, world) => {
    const clients = [first, addClient(world), addClient(world)];
    clients[1].rate.jump(400);
    clients[2].rate.jump(800);
    const got = [];
    await using _worker = first.q.tasks.type("t").work((items) => void got.push(...items));
    const produce = async ({ q, store, sleep }: TestClient, at: number) => {
      for (const n of range(40)) {
        if (n % 7 === 3) store.faults.nextWrites(n % 2 === 0 ? "applied" : "lost");
        await q.tasks.type("t").submit([[at, n]], collecting(7, { maxWaitMs: 1_500 }));
        await sleep(97);
      }
    };
    await Promise.all(clients.map(produce));
    await first.sleep(10_000);
    for (const at of range(3)) {
      const own = got.filter(([from]) => from === at).map(([, n]) => n);
      assert.deepEqual(
        own.sort((a, b) => a - b),
        range(40),
      );
    }
  },
);

scenario("items start another task beyond 32 KiB, or with another key or other labels", async (client) => {
  const type = client.q.tasks.type("t");
  for (const size of [15_000, 15_001, 15_002, 300_000, 1]) await type.submit(["x".repeat(size)], collecting());
  for (const labels of [{ a: "1", b: "2" }, { b: "2", a: "1" }, { a: "1" }])
    await type.submit(["xx"], { ...collecting(), labels });
  await type.submit(["xxx"], { ...collecting(), labels: { a: "1" }, key: "k" });
  const sizes: string[] = (await inputsOf(client)).map((items) => items.map(({ length }) => length).join());
  assert.deepEqual(sizes.sort(), ["1", "15000,15001", "15002", "2", "2,2", "3", "300000"]);
});

scenario("items that the schema or the codec would not accept together stay apart", async (client, world) => {
  await addClient(world).q.tasks.type("t").submit(["invalid"], collecting());
  const type = client.q.tasks.type("t", { schema: z.array(z.number()).max(3) });
  await Promise.all(range(7).map((n) => type.submit([n], collecting())));
  const [invalid, ...valid] = await inputsOf(client);
  assert.deepEqual([invalid, valid.flat()], [["invalid"], range(7)]);
  assert.ok(valid.length < 7 && valid.every(({ length }) => length <= 3));

  await client.q.tasks.type("t").submit([new Date(1)], collecting());
  await addClient(world).q.tasks.type("t", { codec: json() }).submit([2], collecting());
  assert.deepEqual(new Set(await inputsOf(client)), new Set([[new Date(1)], [2]]));
});

scenario("encrypted items are collected, and never stored as plain text", async (client) => {
  const codec = encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, 7).toString("base64") }] });
  const type = client.q.tasks.type("t", { codec });
  for (const item of ["secret one", "secret two"]) await type.submit([item], collecting());
  const { kvs } = await client.store.range(rangeRequest("task/", { rangeEnd: "task0" }));
  assert.ok(kvs.length > 0 && !kvs.some(({ value }) => value.includes("secret ")));
  assert.deepEqual(await inputsOf(client, { codec }), [["secret one", "secret two"]]);
});

scenario("a submission that is aborted while it waits adds nothing", async (client) => {
  const type = client.q.tasks.type("t");
  const stop = new AbortController();
  const calls = [{}, { signal: stop.signal }, {}].map((call, n) => type.submit([n], { ...collecting(), ...call }));
  stop.abort();
  const outcomes = await Promise.allSettled(calls);
  assert.equal(outcomes[1].reason.code, "ABORTED");
  assert.deepEqual(await inputsOf(client), [[0, 2]]);
});

scenario("invalid items and combinations are refused before anything is stored", async ({ q }) => {
  const type = q.tasks.type("t");
  const refusals = [
    [() => type.submit("one", collecting()), /input is not an array: .* as in \[item\]/],
    [() => type.submit([], collecting()), /input has 0 items/],
    [() => type.submitAll([{ input: [1] }, { input: [1, 2], ...collecting(1) }]), /tasks\[1\]: input has 2 items/],
    [() => type.submit([1], collecting(1_001)), /maxItems/],
    [() => type.submit([1], { ...collecting(), after: [type.handle("a")] }), /cannot be combined with after/],
    [() => type.submit([1], { ...collecting(5, { maxWaitMs: 5 }), delayMs: 9 }), /cannot be combined with delayMs/],
    [() => q.queue("q").send([1], collecting()), /only tasks have this option/],
  ];
  for (const [call, message] of refusals) await assert.rejects(call, { code: "INVALID_ARGUMENT", message });
  assert.equal(await type.count(), 0);
});
