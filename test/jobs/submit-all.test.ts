/** `submitAll` has a write path of its own, which must behave like concurrent calls of `submit`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../src/client/kv/requests.ts";

function setUp(options = {}) {
  const world = new MemoryWorld(1);
  const { store } = world.client();
  const type = new Quorate(store).tasks.type("mail", options);
  const stored = async (kind = "") => {
    const { key, rangeEnd } = prefixRange(`task/mail//${kind}`);
    return (await world.runUntil(store.range(rangeRequest(key, { rangeEnd })))).kvs;
  };
  const inputs = async () =>
    (await stored("m/"))
      .map(({ value }) => JSON.parse(value.split("\n")[1]).input)
      .sort((a, b) => String(a).localeCompare(String(b)));
  return { world, store, type, stored, inputs };
}

const duplicates = (handles): boolean[] => handles.map(({ duplicate }) => duplicate);

test("submitAll stores the same keys and values as single submissions", async () => {
  const common = [
    {},
    { id: "é/1" },
    { id: "é/1" },
    { priority: 0 },
    { delayMs: 500 },
    { affinity: "a" },
    { attempts: 1 },
    { key: "k" },
    { key: "k", delayMs: 500 },
  ];
  for (const last of [
    {},
    { input: "x".repeat(70_000) },
    { queueMs: 5_000 },
    { debounce: { key: "d", windowMs: 500 } },
  ]) {
    const tasks = [...common, last].map((own, input) => ({ input, ...own }));
    const [bulk, single] = [setUp(), setUp()];
    const handles = await bulk.world.runUntil(bulk.type.submitAll(tasks));
    const expected = await single.world.runUntil(
      Promise.all(tasks.map(({ input, ...own }) => single.type.submit(input, own))),
    );
    assert.deepEqual(handles, expected);
    assert.deepEqual(await bulk.stored(), await single.stored());
  }
});

test("submitAll stores each task once, and reports duplicates, if a request or response is lost", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 300 }] as const) {
    const { world, store, type, inputs } = setUp();
    await world.runUntil(type.submit(0, { id: "old" }));
    store.faults.nextWrites(outcome, outcome);
    const tasks = [{ input: 1 }, { input: 2, id: "old" }, { input: 3, id: "new" }, { input: 4, id: "new" }];
    assert.deepEqual(duplicates(await world.runUntil(type.submitAll(tasks))), [false, true, false, true]);
    await world.advance(1_000);
    assert.deepEqual(await inputs(), [0, 1, 3]);
  }
});

test("of concurrent calls of submit and submitAll with one ID, the first stores its task", async () => {
  const { world, type, inputs } = setUp();
  await world.runUntil(type.submit(0));
  const tasks = [
    { input: 2, id: "a" },
    { input: 3, id: "b" },
  ];
  await world.runUntil(Promise.all([type.submit(1, { id: "a" }), type.submitAll(tasks), type.submit(4, { id: "b" })]));
  assert.deepEqual(await inputs(), [0, 1, 3]);
});

test("submitAll stops at maxLength", async () => {
  const { world, type, inputs } = setUp({ maxLength: 2 });
  await assert.rejects(world.runUntil(type.submitAll([1, 2, 3].map((input) => ({ input })))), { code: "QUEUE_FULL" });
  assert.deepEqual(await inputs(), [1, 2]);
});

test("an aborted submitAll writes nothing, and one that times out in flight has an unknown outcome", async () => {
  const { world, store, type, inputs } = setUp();
  await world.runUntil(type.submit(0));
  const tasks = [{ input: 1 }, { input: 2 }];
  await assert.rejects(world.runUntil(type.submitAll(tasks, { signal: AbortSignal.abort() })), { code: "ABORTED" });
  assert.deepEqual(await inputs(), [0]);
  store.txn = () => new Promise(() => undefined);
  await assert.rejects(world.runUntil(type.submitAll(tasks, { timeoutMs: 100 })), { code: "OUTCOME_UNKNOWN" });
});
