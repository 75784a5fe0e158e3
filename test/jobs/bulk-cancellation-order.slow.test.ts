/** A bulk cancellation makes none of its tasks fail or run, and takes the workflows that only wait for a backoff. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUp } from "../workflows/fixture.ts";
import { fromDashboard } from "./management/shown-selection.ts";
import { addClient } from "./program.ts";

const labels = { customer: "c42" };
const UNFINISHED = ["blocked", "waiting", "running"];
const HOUR_MS = 3_600_000;

/** A slow client gives the workers time to react between its writes. */
function slowSetUp() {
  const fixture = setUp();
  const { world, store } = fixture;
  let isSlow = false;
  const txn = store.txn.bind(store);
  store.txn = async (request, options) => {
    const response = await txn(request, options);
    if (isSlow && request.success.some(({ type }) => type === "txn"))
      await new Promise<void>((resolve) => store.clock.after(500, resolve));
    return response;
  };
  const workers = addClient(world).q;
  const cancel = async (call: () => Promise<number>): Promise<number> => {
    await world.advance(2_000);
    isSlow = true;
    const count = await fixture.run(call());
    await world.advance(10_000);
    return count;
  };
  const states = async (): Promise<string[]> => [
    ...new Set(await fixture.run(Array.fromAsync(fixture.q.tasks.list({ labels }), ({ state }) => state))),
  ];
  return { ...fixture, workers, cancel, states };
}

/** The types of consecutive tasks, and the call. */
const CALLS = {
  "all types": [["c", "b", "a"], (q) => q.tasks.cancelAll({ labels, state: UNFINISHED })],
  "all types, in the other order": [["a", "b", "c"], (q) => q.tasks.cancelAll({ labels, state: UNFINISHED })],
  "one type": [["a"], (q) => q.tasks.type("a").cancelAll({ labels, state: UNFINISHED })],
  "the dashboard": [["a"], (q) => fromDashboard(q, ["a"], "cancel", { labels: "customer=c42" })],
  "the dashboard, across types": [
    ["c", "b", "a"],
    (q) => fromDashboard(q, ["a", "b", "c"], "cancel", { labels: "customer=c42" }),
  ],
} as const;

for (const [name, [names, cancelAll]] of Object.entries(CALLS)) {
  const typeAt = (at: number): string => names[at % names.length];

  for (const join of ["all", "settled"]) {
    for (const length of [3, 70]) {
      test(`${name}: no task in a chain of ${length} dependants fails or runs, with join ${join}`, async () => {
        const { run, q, workers, cancel, states } = slowSetUp();
        const ran = [];
        for (const type of names) workers.tasks.define(type, (n) => void ran.push(n)).start();
        let last = await run(q.tasks.type(typeAt(0)).submit(0, { id: "z", labels, delayMs: HOUR_MS }));
        for (let n = 1; n <= length; n++)
          last = await run(q.tasks.type(typeAt(n)).submit(n, { labels, after: [last], join }));
        assert.equal(await cancel(() => cancelAll(q)), length + 1);
        assert.deepEqual([await states(), ran], [["cancelled"], []]);
      });
    }
  }

  test(`${name}: a failure does not reach a selected task through one that is not selected`, async () => {
    const { run, q, workers, cancel, states } = slowSetUp();
    for (const type of [...names, "other"])
      workers.tasks
        .define(type, () => null)
        .start()
        .on("failed", () => undefined);
    const root = await run(q.tasks.type("other").submit(0, { delayMs: HOUR_MS }));
    const first = await run(q.tasks.type(typeAt(0)).submit(0, { labels, after: [root] }));
    const between = await run(q.tasks.type("other").submit(0, { after: [first] }));
    await run(q.tasks.type(typeAt(1)).submit(0, { labels, after: [between] }));
    assert.equal(await cancel(() => cancelAll(q)), 2);
    assert.deepEqual(await states(), ["cancelled"]);
    assert.deepEqual([(await run(root.status())).state, (await run(between.status())).state], ["waiting", "failed"]);
  });

  for (const selectedFrom of [0, 1]) {
    test(`${name}: the parents from depth ${selectedFrom} run their cleanups, and no fallback`, async () => {
      const { run, q, workers, cancel, states } = slowSetUp();
      const log: string[] = [];
      const handler = async (depth, task) => {
        task.onCancel("refund", () => void log.push(`refund ${depth}`));
        if (depth === 3) return await task.receive("never");
        try {
          const options = depth + 1 === selectedFrom ? { labels } : {};
          await task.call("child", workers.tasks.type(typeAt(depth + 1)), depth + 1, options);
        } catch {
          await task.step("fallback", () => void log.push(`fallback ${depth}`));
        }
      };
      for (const type of names) workers.tasks.define(type, handler).start();
      await run(q.tasks.type(typeAt(0)).submit(0, { id: "z", ...(selectedFrom === 0 && { labels }) }));
      // The dashboard accounts for each task that it is sent, so it also counts the child in its parent's batch.
      assert.equal(await cancel(() => cancelAll(q)), name === "the dashboard" ? 2 : 1);
      assert.deepEqual(await states(), ["cancelled"]);
      assert.deepEqual(log.sort(), [selectedFrom ? "fallback 0" : "refund 0", "refund 1", "refund 2", "refund 3"]);
    });
  }

  test(`${name}: no task starts in a slot that the call has freed`, async () => {
    const { run, q, workers, cancel, states } = slowSetUp();
    const ran = [];
    const handler = (id, { signal }) => {
      ran.push(id);
      return new Promise((_, reject) => signal.addEventListener("abort", reject));
    };
    workers.tasks.define("a", handler, { perKey: { concurrency: 1 } }).start({ concurrency: 1 });
    await run(q.tasks.type("a").submit("first", { id: "0", key: "k", labels }));
    await cancel(async () => 0);
    const others = Array.from({ length: 140 }, (_, n) => ({ input: n, labels, ...(n % 2 === 0 && { key: "k" }) }));
    await run(q.tasks.type("a").submitAll(others));
    assert.equal(await cancel(() => cancelAll(q)), 141);
    assert.deepEqual([await states(), ran], [["cancelled"], ["first"]]);
  });
}

test("children that wait for their key neither fail their parents nor start", async () => {
  const { run, q, workers, cancel, states } = slowSetUp();
  const ran = [];
  const hold = (n, { signal }) => {
    ran.push(n);
    return new Promise((_, reject) => signal.addEventListener("abort", reject));
  };
  const child = workers.tasks.define("child", hold, { perKey: { concurrency: 1 } });
  const parent = workers.tasks.define("parent", (n, task) => task.call("child", child, n, { key: "k" }));
  for (const type of [child, parent]) type.start();
  await run(parent.submitAll(Array.from({ length: 70 }, (_, input) => ({ input, labels }))));
  assert.equal(await cancel(() => q.tasks.cancelAll({ labels, state: UNFINISHED })), 70);
  assert.deepEqual([await states(), ran.length], [["cancelled"], 1]);
});

for (const first of ["oldest", "newest"]) {
  test(`no child of another parent starts in a slot that a child of the ${first} parent has freed`, async () => {
    const { world, run, q, workers, cancel, states } = slowSetUp();
    const ran = [];
    const hold = (n, { signal }) => {
      ran.push(n);
      return new Promise((_, reject) => signal.addEventListener("abort", reject));
    };
    const child = workers.tasks.define("child", hold, { perKey: { concurrency: 1 } });
    const parent = workers.tasks.define("parent", async (n, task) => {
      await task.sleep("turn", 1_000 + 100 * n);
      await Promise.all(["a", "b"].map((name) => task.call(name, child, n, { key: "k" })));
    });
    for (const type of [child, parent]) type.start();
    for (let n = 0; n < 70; n++) await run(parent.submit(first === "oldest" ? n : 69 - n, { labels }));
    await world.advance(10_000);
    assert.equal(await cancel(() => q.tasks.cancelAll({ labels, state: UNFINISHED })), 70);
    assert.deepEqual([await states(), ran], [["cancelled"], [0]]);
  });
}

test("the children of one parent do not start in each other's slots", async () => {
  const { run, q, workers, cancel, states } = slowSetUp();
  const ran = [];
  const hold = (n, { signal }) => {
    ran.push(n);
    return new Promise((_, reject) => signal.addEventListener("abort", reject));
  };
  const child = workers.tasks.define("child", hold, { perKey: { concurrency: 1 } });
  const parent = workers.tasks.define("parent", (_, task) =>
    Promise.all(Array.from({ length: 140 }, (_, n) => task.call("child", child, n, { key: "k" }))),
  );
  for (const type of [child, parent]) type.start();
  await run(parent.submit(null, { labels }));
  assert.equal(await cancel(() => q.tasks.cancelAll({ labels, state: UNFINISHED })), 1);
  assert.deepEqual([await states(), ran.length], [["cancelled"], 1]);
});

test("a limit takes the last dependant, and a cycle of dependants is cancelled", async () => {
  const { run, q } = setUp();
  const type = q.tasks.type("a");
  for (const [id, after] of ["ba", "ab", "cb"]) await run(type.submit(0, { id, after: [{ type: "a", id: after }] }));
  assert.equal(await run(type.cancelAll({ limit: 1 })), 1);
  assert.equal((await run(type.handle("c").status())).state, "cancelled");
  assert.equal(await run(type.cancelAll()), 2);
});

const fail = (): never => {
  throw new Error("HTTP 503");
};
const never = (): Promise<never> => new Promise(() => undefined);
const backOff = (task, options = {}) => task.step("charge", fail, { retry: () => 60_000, ...options });
const failOnce = ({ attempt }) => (attempt === 1 ? fail() : never());

/** Whether `cancelAll()` takes a workflow that has a step in a backoff. */
const BACKOFFS = {
  "only waits for it": [true, (task) => backOff(task)],
  "has finished a parallel step": [true, (task) => Promise.all([backOff(task), task.step("mail", () => 1)])],
  "has ended a parallel sleep": [true, (task) => Promise.all([backOff(task), task.sleep("pause", 1_000)])],
  "has returned without awaiting it": [true, (task) => void backOff(task)],
  "is in its second backoff": [true, (task) => backOff(task, { retry: (n) => (n === 1 ? 1_000 : 60_000) })],
  "runs the next attempt": [false, (task) => task.step("charge", failOnce, { retry: () => 1_000 })],
  "runs a parallel step": [
    false,
    (task) => Promise.all([backOff(task), task.step("mail", never, { recordStart: false })]),
  ],
  "works without awaiting it": [false, (task) => (void backOff(task), never())],
  "works after a sleep has won": [false, (task) => task.race([backOff(task), task.sleep("limit", 1_000)]).then(never)],
  "works after a message has won": [false, (task) => task.race([backOff(task), task.receive("go")]).then(never)],
} as const;

for (const [name, [isTaken, handler]] of Object.entries(BACKOFFS)) {
  test(`cancelAll() ${isTaken ? "takes" : "leaves"} a running workflow with a backoff that ${name}`, async () => {
    const { world, run, q } = setUp();
    const type = q.tasks.define("renewal", (_, task) => handler(task));
    type.start({ concurrency: 2 }).on("failed", () => undefined);
    const [mine, other] = await run(type.submitAll(["c42", "c7"].map((key) => ({ input: null, key }))));
    await world.advance(2_000);
    if (name.includes("message")) await run(mine.send("go", true));
    await world.advance(2_000);
    assert.equal((await run(mine.status())).state, "running");
    assert.equal(await run(type.cancelAll({ stage: "ready" })), 0);
    assert.equal(await run(type.cancelAll({ key: "c42" })), Number(isTaken));
    await world.advance(40_000);
    const states = await run(Promise.all([mine, other].map(async (task) => (await task.status()).state)));
    assert.deepEqual(states, [isTaken ? "cancelled" : "running", "running"]);
  });
}

test("the backoff under an earlier claim does not count for a handler that is working", async () => {
  const { world, run, q } = setUp();
  let runs = 0;
  const type = q.tasks.define("renewal", (_, task) => (++runs === 1 ? backOff(task) : never()));
  const first = type.start().on("failed", () => undefined);
  await run(type.submit(null));
  await world.advance(2_000);
  await run(first.drain());
  type.start();
  await world.advance(2_000);
  assert.deepEqual([runs, await run(type.cancelAll())], [2, 0]);
});

test("a handler that calls cancelAll() after a backoff is not cancelled", async () => {
  const { run, q } = setUp();
  const cancel = ({ attempt }) => (attempt === 1 ? fail() : type.cancelAll());
  const type = q.tasks.define("close", (_, task) => task.step("cancel", cancel, { retry: () => 1_000 }));
  type.start().on("failed", () => undefined);
  await run(type.submit(null, { delayMs: HOUR_MS }));
  assert.equal(await run((await run(type.submit(null))).result()), 1);
});
