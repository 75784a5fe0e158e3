/** The methods that settle one item of a batch, and the halving of a batch whose items return to the queue. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError, snooze } from "../../src/core.ts";
import { setUpHandler } from "../workflows/handler-fixture.ts";
import { addClient } from "./program.ts";
import { KINDS } from "./work-kinds.ts";

const numbers = (length) => Array.from({ length }, (_, n) => `${n}`);
const ignore = () => undefined;
const rejected = (reason) => ({ status: "rejected", reason });
const FULFILLED = { status: "fulfilled", value: 1 };
const never = () => new Promise(ignore);

for (const [name, kind] of Object.entries(KINDS)) {
  describe(name, () => {
    async function setUp(values) {
      const world = new MemoryWorld();
      const options = { attempts: 2, retry: () => 3_000 };
      const subject = kind(addClient(world).q, options);
      await world.runUntil(subject.send(values));
      // Created together, so that their wall clocks agree.
      const clients = Array.from({ length: 7 }, () => addClient(world));
      const work = (handle, given = {}) => {
        const worker = kind(clients.pop().q, options).workBatch(handle, { maxWaitMs: 500, ...given });
        return worker.on("failed", ignore);
      };
      return { world, work, failures: () => world.runUntil(subject.failures()) };
    }

    test("methods settle items with backoff and the attempt limit, and a later throw repeats only the rest", async () => {
      const runs = { ok: [], bad: [], final: [], later: [], rest: [] };
      const { world, work, failures } = await setUp(Object.keys(runs));
      work(async (batch, items) => {
        for (const [at, value] of batch.entries()) {
          const item = items[at];
          runs[value].push(item.attempt);
          if (value === "ok") await (name === "tasks" ? item.complete(1) : item.ack());
          if (value === "later" && runs.later.length === 1) await item.snooze(3_000);
          if (value === "final") item.fail(new NonRetryableError("final"));
          if (value === "bad" || value === "ok") item.fail(new Error("bad"));
        }
        assert.notEqual(batch.length, 5);
      });
      await world.advance(2_500);
      assert.deepEqual(runs, { ok: [1], bad: [1], final: [1], later: [1], rest: [1, 1] });
      await world.advance(10_000);
      assert.deepEqual(runs, { ok: [1], bad: [1, 2], final: [1], later: [1, 1], rest: [1, 1] });
      assert.deepEqual(
        new Set((await failures()).map((reason) => reason.split(" ").at(-1))),
        new Set(["bad", "final"]),
      );
    });

    for (const cause of ["snoozes", "snoozes and new workers", "drains"]) {
      test(`the halving continues through ${cause}`, async () => {
        const { world, work, failures } = await setUp(numbers(8));
        const done = [];
        let worker;
        let hasThrown;
        const handle = (batch) => {
          if (hasThrown && cause !== "drains") snooze(1_500);
          if (!batch.includes("5")) return void done.push(...batch);
          hasThrown = true;
          if (cause === "drains") void worker.drain();
          throw new NonRetryableError("poison");
        };
        for (let round = 0; round < 7; round++) {
          hasThrown = false;
          if (round === 0 || cause !== "snoozes") worker = work(handle);
          await world.advance(3_000);
          if (cause !== "snoozes") await world.runUntil(worker.drain());
        }
        assert.deepEqual([done.length, new Set(done).size, (await failures()).length], [7, 7, 1]);
      });
    }

    if (name === "queues" || name === "message groups") {
      test("a half whose visibility timeout ends joins no larger batch on another worker", async () => {
        const { world, work } = await setUp(numbers(8));
        work((batch) => (batch.length > 2 ? assert.fail("too many") : never()), { visibilityMs: 1_000 });
        await world.advance(1_000);
        const sizes = [];
        work((batch) => void sizes.push(batch.length));
        await world.advance(30_000);
        assert.equal(
          sizes.reduce((a, b) => a + b),
          8,
        );
        assert.ok(Math.max(...sizes) <= 4, sizes.join());
      });
    }

    test("a rejection among results is stored by a task, and fails a message", async () => {
      const { world, work, failures } = await setUp(["a", "b"]);
      work((batch) => batch.map((value) => (value === "a" ? 1 : { status: "rejected", reason: "no" })));
      await world.advance(8_000);
      assert.equal((await failures()).length, name === "tasks" ? 0 : 1);
    });

    for (const [what, entryOf, expected, reason] of [
      ["alone is not retried", () => rejected("no"), [1], /complete\(result\).*reason: no$/],
      ["beside an error is not retried", (value) => (value === "a" ? new Error("e") : rejected("no")), [1], /complete/],
      ["beside a fulfilled entry is retried", (value) => (value === "a" ? FULFILLED : rejected("no")), [1, 2], /no/],
      ["in an error is retried", () => rejected(new Error("no")), [1, 2], /Error: no/],
      ["as a promise's rejection is retried", () => Promise.reject("no"), [1, 2], /no/],
    ] as const) {
      test(`a reason that is a string ${what}`, async () => {
        const { world, work, failures } = await setUp(["a", "b"]);
        const attempts = [];
        work((batch, items) => {
          if (batch.includes("b")) attempts.push(items[batch.indexOf("b")].attempt);
          return batch.map(entryOf);
        });
        await world.advance(8_000);
        assert.deepEqual(attempts, expected);
        assert.ok((await failures()).some((text) => reason.test(text)));
      });
    }

    test("Promise.allSettled reports rejections that are not errors", async () => {
      const { world, work, failures } = await setUp(["a", "b"]);
      work((batch) => Promise.allSettled(batch.map((value) => Promise.reject(value))));
      await world.advance(8_000);
      assert.equal((await failures()).length, 2);
    });
  });
}

async function submit(count, options = {}, each = {}) {
  const world = new MemoryWorld();
  const client = addClient(world);
  const type = client.q.tasks.type("job", options);
  const handles = await world.runUntil(type.submitAll(numbers(count).map((input) => ({ input, ...each }))));
  const results = () => world.runUntil(Promise.all(handles.map((handle) => handle.result())));
  return { world, ...client, type, results };
}

test("a poison task does not stop a rate-limited key, with two workers and pauses", async () => {
  const options = { attempts: 2, perKey: { rate: { limit: 8, windowMs: 2_000 } } };
  const { world, type } = await submit(16, options, { key: "k" });
  for (const each of [type, addClient(world).q.tasks.type("job", options)])
    each.workBatch((tasks) => assert.ok(tasks.every(({ input }) => input !== "5"))).on("failed", ignore);
  for (let window = 0; window < 8; window++) {
    await world.advance(3_000);
    await world.runUntil(type.pause().then(() => type.resume()));
  }
  const { done, failed } = await world.runUntil(type.counts());
  assert.deepEqual([done, failed], [15, 1]);
});

test("complete() stores any shape, and refuses later effects", async () => {
  const values = [
    { status: "rejected", reason: "no" },
    { status: "fulfilled", value: 1 },
  ];
  const { type, results } = await submit(2);
  let last;
  type.workBatch((tasks) => {
    for (last of tasks) last.complete(values[last.input]);
  });
  assert.deepEqual(await results(), values);
  assert.throws(() => last.effect("k", "v"), /before complete\(\)/);
});

test("a handler that has completed its tasks keeps its slot until its timeout", async () => {
  const { world, type, results } = await submit(2, { runMs: 5_000 });
  const signals = [];
  type.workBatch(([task], { signal }) => (signals.push(signal), task.complete(task.attempt), never()), { size: 1 });
  await world.advance(3_000);
  assert.deepEqual(
    signals.map(({ aborted }) => aborted),
    [false],
  );
  assert.deepEqual(await results(), [1, 1]);
  assert.equal(signals[0].reason.code, "TIMEOUT");
});

test("complete() stores the value as it is at the call", async () => {
  const { q, run } = setUpHandler();
  const type = q.tasks.type("reused");
  const handles = await run(type.submitAll([0, 1, 2].map((input) => ({ input }))));
  const reused = {};
  type.workBatch((tasks) => tasks.forEach((task) => task.complete(Object.assign(reused, { n: task.input }))));
  assert.deepEqual(await run(Promise.all(handles.map((handle) => handle.result()))), [{ n: 0 }, { n: 1 }, { n: 2 }]);
});
