/** `group.add` submits each item exactly once, or none. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { killAtWrite, onWrite, puts, storedUnder } from "../store-faults.ts";
import { counts, itemsOf, setUp } from "./fixture.ts";

const sorted = (numbers) => numbers.toSorted((a, b) => a - b);
const upTo = (count: number) => [...Array(count).keys()];

test("each item is submitted once, wherever the parent's worker crashes", async () => {
  for (let at = 0; ; at++) {
    let reads = 0;
    const parent = async (_, task, rows) => {
      // A repeated function returns other items, which must not be mixed with the stored ones.
      const added = await rows.add("page", ({ effect }) => (effect("read", "1"), itemsOf(1_000 * reads++, 300)));
      return [added, await rows.settled()];
    };
    const { run, started, startParent, startRows, imports, q } = setUp(parent, { rowOptions: { keepMs: 1_000 } });
    startRows();
    const killed = killAtWrite(startParent(), at);
    const task = await run(imports.submit(null));
    const hasCrashed = (await run(Promise.race([killed, task.result()]))) === "killed";
    startParent();
    assert.deepEqual(await run(task.result()), [300, counts({ done: 300 })], `write ${at}`);
    assert.deepEqual(sorted(started.map((input) => input - 1_000 * (reads - 1))), upTo(300), `write ${at}`);
    assert.ok(await run(q.kv.get("read")), `the effect is lost at write ${at}`);
    if (!hasCrashed) return assert.ok(at > 6);
  }
});

test("the list is stored only until it is submitted, and a batch takes over 100 members", async () => {
  const { startParent, submit, countsOf, world } = setUp();
  let batches = 0;
  onWrite(startParent().store, (writes) => void (batches += Number(puts(writes, /\/\/groups\//))));
  const task = await submit({ size: 1_000 });
  assert.deepEqual(await countsOf(task), counts({ unfinished: 1_000 }));
  assert.ok(batches <= 10, `${batches} batches`);
  const bytes = storedUnder(world, "task/import//").reduce((sum, { value }) => sum + value.length, 0);
  assert.ok(bytes < 4_000, `the parent has ${bytes} bytes`);
});

test("concurrent adds to two groups of one type keep their members apart", async () => {
  const parent = async (_, task, rows, { row }) => {
    const others = task.group("others: a/b", row);
    await Promise.all(upTo(6).map((at) => (at < 4 ? rows : others).add("page", () => itemsOf(at * 200, 200))));
    return await Promise.all([rows.settled(), others.settled()]);
  };
  const { run, started, startParent, startRows, imports } = setUp(parent);
  startParent();
  startRows();
  assert.deepEqual(await run(imports.run(null)), [counts({ done: 800 }), counts({ done: 400 })]);
  assert.deepEqual(sorted(started), upTo(1_200));
});

test("members take the options of a child, typed and large inputs, and the parent's labels", async () => {
  const large = "x".repeat(1_500_000);
  const labels = Object.fromEntries(upTo(7).map((at) => [`l${at}`, "v"]));
  const parent = async (runAt, task, rows) => {
    await rows.add("page", () => [
      { input: new Date(5), priority: 1, attempts: Number.POSITIVE_INFINITY, labels: { line: "1" } },
      { input: large },
      { input: undefined, runAt },
      { input: 3, delayMs: 50_000 },
      ...upTo(200).map((at) => ({ input: at, key: `k${at}`, labels })),
    ]);
    return await rows.settled();
  };
  const { run, startParent, imports, row, store } = setUp(parent, {
    rowOptions: { perKey: { concurrency: 1 }, maxLength: 10 },
  });
  const seen = new Map();
  startParent();
  row.work(
    (input, task) => void seen.set(Number(task.id.slice(-10)), { input, at: store.clock.wallClock(), ...task.info() }),
  );
  const now = store.clock.wallClock();
  assert.deepEqual(await run(imports.run(new Date(now + 90_000), { labels: { shop: "s" } })), counts({ done: 204 }));
  const { input, priority, maxAttempts, labels: own } = seen.get(1);
  assert.deepEqual(
    [input, priority, maxAttempts, own],
    [new Date(5), 1, Number.POSITIVE_INFINITY, { shop: "s", line: "1" }],
  );
  assert.deepEqual([seen.get(2).input === large, seen.get(3).input, seen.get(5).key], [true, undefined, "k0"]);
  assert.ok(seen.get(3).at >= now + 90_000 && seen.get(4).at >= now + 50_000 && seen.get(4).at < now + 90_000);
});

const numbers = {
  "~standard": {
    version: 1,
    vendor: "test",
    validate: (value) => (value === "a" ? { issues: [{ message: "no" }] } : { value }),
  },
};
const INVALID = {
  "an ID": [[{ input: 1, id: "a" }], /items\[1\].*id.*generated/s],
  unique: [[{ input: 1, unique: { key: "a" } }], /items\[1\].*unique/s],
  debounce: [[{ input: 1, debounce: { key: "a", ms: 1 } }], /items\[1\].*debounce/s],
  after: [[{ input: 1, after: [] }], /items\[1\].*after/s],
  queueMs: [[{ input: 1, queueMs: 5 }], /items\[1\].*queueMs/s],
  "a bare input": [[7], /items\[1\].*\{ input/s],
  "an input that the schema rejects": [[{ input: "a" }], /items\[1\].*no/s],
  "too many items": [itemsOf(0, 10_000), /10001 items, limit is 10000/],
  "too many bytes": [
    upTo(15).map(() => ({ input: "x".repeat(1 << 20) })),
    /first 15 items exceed the limit of 14680064/,
  ],
};

for (const [name, [items, message]] of Object.entries(INVALID)) {
  test(`a list with ${name} submits nothing`, async () => {
    const parent = (_, task, rows) => rows.add("page", () => [{ input: 0 }, ...items]);
    const { run, startParent, imports, row } = setUp(parent, {
      rowOptions: { schema: numbers },
      parentOptions: { attempts: 1 },
    });
    startParent();
    await assert.rejects(run(imports.run(null)), { code: "TASK_FAILED", message });
    assert.equal(await run(row.count()), 0);
  });
}

test("the function of an add is retried like that of a step, and may return nothing", async () => {
  const parent = async (_, task, rows) => {
    const added = await rows.add("page", ({ attempt }) => (attempt < 3 ? Promise.reject(new Error("down")) : []));
    return [added, await rows.settled()];
  };
  const { run, startParent, imports } = setUp(parent);
  startParent();
  assert.deepEqual(await run(imports.run(null)), [0, counts({})]);
});

const MISUSES = {
  "settled() during an add": [
    (_, task, rows) => Promise.all([rows.add("page", () => itemsOf(0, 1)), rows.settled()]),
    /await each add first/,
  ],
  "two types under one name": [
    async (_, task, rows, { imports }) => {
      await rows.settled();
      await task.group("rows", imports).add("page", () => itemsOf(0, 1));
    },
    /its members have the type "row", not "import"/,
  ],
  "101 groups": [
    (_, task, __, { row }) => Promise.all(upTo(101).map((at) => task.group(`g${at}`, row).add("page", () => []))),
    /at most 100 groups/,
  ],
};

for (const [name, [parent, message]] of Object.entries(MISUSES)) {
  test(`${name} fails the parent`, async () => {
    const { run, startParent, imports } = setUp(parent);
    startParent();
    await assert.rejects(run(imports.run(null)), { code: "TASK_FAILED", message });
  });
}

test("a retry and a rewind refuse to repeat an add, but repeat later steps", async () => {
  let isBroken = true;
  const parent = async (_, task, rows) => {
    await task.step("before", () => 1);
    await rows.add("page", () => itemsOf(0, 3));
    const settled = await rows.settled();
    await task.step("report", () => assert.ok(!isBroken), { attempts: 1 });
    return settled;
  };
  const { run, startParent, startRows, submit, broken, started } = setUp(parent);
  broken.add(1);
  startParent();
  const task = await submit();
  const refused = { code: "FAILED_PRECONDITION", message: /cannot repeat the step "add: page"/ };
  await assert.rejects(run(task.rewind({ from: "before", messages: "keep" })), refused);
  startRows();
  await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
  for (const from of ["before", "add: page"]) await assert.rejects(run(task.retry({ from })), refused);
  broken.clear();
  isBroken = false;
  assert.equal(await run(task.group("rows").retryFailed()), 1);
  await run(task.retry({ from: "settled: rows" }));
  assert.deepEqual(await run(task.result()), counts({ done: 3 }));
  assert.deepEqual(sorted(started), [0, 1, 1, 2]);
});

test("the largest list fits in the store's transactions, although its last members have a key each", async () => {
  const keyed = upTo(48).map((at) => ({ input: at, key: `k${at}` }));
  const parent = (_, task, rows) => rows.add("page", () => [{ input: "x".repeat(14_500_000) }, ...keyed]);
  const { run, startParent, imports } = setUp(parent, { rowOptions: { perKey: { concurrency: 1 } } });
  startParent();
  assert.equal(await run(imports.run(null)), 49);
});

test("the first members of concurrent parents share transactions", async () => {
  const { run, world, connect, imports, row } = setUp();
  await run(imports.submitAll(upTo(16).map((input) => ({ input }))));
  const client = connect();
  let requests = 0;
  onWrite(client.store, (writes) => void (requests += Number(puts(writes, /\/\/groups\//))));
  const handler = (_, task) => task.group("rows", client.row).add("page", () => itemsOf(0, 2));
  client.imports.work(handler, { concurrency: 16 });
  await world.advance(1_000);
  assert.equal(await run(row.count()), 32);
  assert.ok(requests <= 8, `${requests} requests`);
});

test("a retry does not replace an expired child that has added some of its members", async () => {
  const { run, world, q, startParent, startRows, imports, started } = setUp(undefined, {
    parentOptions: { deadlineMs: 1_000, keepMs: 5_000 },
  });
  const { store } = startParent();
  let batches = 0;
  onWrite(store, (writes) =>
    puts(writes, /\/\/groups\//) && batches++ === 0
      ? new Promise((resolve) => store.clock.after(2_000, resolve))
      : undefined,
  );
  startRows();
  const outer = q.tasks.type("outer");
  outer.work((_, task) => task.call("import", imports, { size: 300 })).on("failed", () => undefined);
  const task = await run(outer.submit(null));
  await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
  await world.advance(120_000);
  assert.ok(started.length > 0 && started.length < 300);
  await assert.rejects(run(task.retry()), { code: "FAILED_PRECONDITION" });
});
