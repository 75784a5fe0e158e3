/** Batch handlers, for tasks, queues, message groups and topics. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError, SnoozeError, snooze } from "../../src/core.ts";
import { addClient } from "./program.ts";
import { KINDS, untilAborted } from "./work-kinds.ts";

const numbers = (length) => Array.from({ length }, (_, n) => `${n}`);
const sizes = (calls) => calls.map(({ length }) => length);
const never = () => new Promise(() => undefined);

for (const [name, kind] of Object.entries(KINDS)) {
  describe(name, () => {
    /** Sends `values`. `work` starts a worker in a new client, and records each call as `value:attempt`. */
    async function setUp(values, attempts = 3) {
      const world = new MemoryWorld();
      const options = { attempts, retry: () => 500 };
      const subject = kind(addClient(world).q, options);
      await world.runUntil(subject.send(values));
      const calls = [];
      const work = (handle, given) => {
        const client = addClient(world);
        const worker = kind(client.q, options).workBatch(async (batch, items) => {
          calls.push(batch.map((value, at) => `${value}:${items[at].attempt}`));
          return await handle(batch, items, client);
        }, given);
        return { ...client, worker: worker.on("failed", () => undefined) };
      };
      return { world, subject, calls, work, failures: () => world.runUntil(subject.failures()) };
    }

    test("a full batch starts at once, and the rest after maxWaitMs", async () => {
      const { world, calls, work } = await setUp(numbers(25));
      work(() => undefined, { size: 10, maxWaitMs: 5_000, concurrency: 2 });
      await world.advance(4_000);
      assert.deepEqual(sizes(calls), [10, 10]);
      await world.advance(3_000);
      assert.deepEqual(sizes(calls), [10, 10, 5]);
      assert.equal(new Set(calls.flat()).size, 25);
    });

    test("each item has its own outcome", async () => {
      const { world, calls, work, failures } = await setUp(["ok", "error", "rejected", "settled", "final", "later"]);
      const entries = {
        ok: () => 1,
        error: () => new Error("e"),
        rejected: () => Promise.reject(new Error("r")),
        settled: () => ({ status: "rejected", reason: new Error("s") }),
        final: () => new NonRetryableError("final"),
        later: () => new SnoozeError(3_000),
      };
      work((batch) => (calls.length > 1 ? undefined : batch.map((value) => entries[value]())), { maxWaitMs: 500 });
      await world.advance(8_000);
      assert.deepEqual(
        calls
          .slice(1)
          .flat()
          .sort((a, b) => a.localeCompare(b)),
        ["error:2", "later:1", "rejected:2", "settled:2"],
      );
      assert.match((await failures()).join(), /^[^,]*final$/);
    });

    test("only the item that makes the handler throw uses attempts", async () => {
      const { world, calls, work, failures } = await setUp(numbers(32));
      const done = [];
      work((batch) => (batch.includes("7") ? assert.fail("poison") : void done.push(...batch)), {
        size: 32,
        maxWaitMs: 1_000,
      });
      await world.advance(8_000);
      assert.deepEqual(
        [...done, "7"].sort((a, b) => a.localeCompare(b)),
        numbers(32).sort((a, b) => a.localeCompare(b)),
      );
      assert.deepEqual(
        calls.flat().filter((run) => !run.endsWith(":1")),
        ["7:2", "7:3"],
      );
      assert.equal(calls.length, 1 + 2 * 5 + 2);
      assert.equal((await failures()).length, 1);
    });

    test("only the item that crashes its workers fails", async () => {
      const { world, work, failures } = await setUp(numbers(8), 2);
      const done = new Set();
      for (let round = 0; round < 5; round++) {
        work(async (batch, _, { sleep, process }) => {
          await sleep(300);
          if (batch.includes("3")) return (process.kill(), await never());
          for (const value of batch) done.add(value);
        });
        await world.advance(15_000);
      }
      assert.deepEqual([done.size, (await failures()).length], [7, 1]);
    });

    for (const sharedStarts of [false, true]) {
      test(`an only attempt never runs twice, with sharedStarts: ${sharedStarts}`, async () => {
        const { world, calls, work, failures } = await setUp(numbers(4), 1);
        work((batch) => assert.ok(!batch.includes("2")), { sharedStarts, maxWaitMs: 500 });
        await world.advance(3_000);
        assert.deepEqual([sizes(calls), (await failures()).length], sharedStarts ? [[4], 4] : [[1, 1, 1, 1], 1]);
      });
    }

    test("a snooze postpones the whole batch without an attempt", async () => {
      const { world, calls, work } = await setUp(["a", "b"]);
      work(() => (calls.length === 1 ? snooze(2_000) : undefined), { maxWaitMs: 500 });
      await world.advance(2_000);
      assert.equal(calls.length, 1);
      await world.advance(3_000);
      assert.deepEqual(
        calls
          .slice(1)
          .flat()
          .sort((a, b) => a.localeCompare(b)),
        ["a:1", "b:1"],
      );
    });

    test("entries that cannot be matched to items fail the batch without repeating it", async () => {
      for (const [handle, problem] of [
        [() => [new Error("which?")], /1 entries for 2 items/],
        [(_, items) => items.slice(1), /1 entries for 2 items/],
        [(_, items) => items.reverse().map(() => 1), /reordered/],
        [() => new Map(), /not an array/],
        [() => ({ batchItemFailures: [] }), /not an array/],
      ]) {
        const { world, calls, work, failures } = await setUp(["a", "b"]);
        work(handle, { maxWaitMs: 500 });
        await world.advance(3_000);
        assert.deepEqual([calls.length, ...(await failures()).map((reason) => problem.test(reason))], [1, true, true]);
      }
    });

    test("a drain releases a batch that is filling, and a close one that is running or being split", async () => {
      const { world, calls, work } = await setUp(numbers(4));
      const { worker } = work(() => undefined, { maxWaitMs: 60_000 });
      await world.advance(1_000);
      await world.runUntil(worker.drain({ timeoutMs: 1_000 }));
      const { q } = work((batch, [{ signal }]) => (batch.length === 4 ? assert.fail() : untilAborted(signal)), {
        maxWaitMs: 500,
      });
      await world.advance(2_000);
      await world.runUntil(q.close());
      assert.deepEqual(sizes(calls.splice(0)), [4, 2]);
      work(() => undefined);
      await world.advance(2_000);
      assert.deepEqual(
        calls.flat().sort((a, b) => a.localeCompare(b)),
        ["0:1", "1:1", "2:1", "3:1"],
      );
    });

    test("limits are checked first", async () => {
      const { work } = await setUp([]);
      for (const options of [{ size: 0 }, { size: 1_001 }, { maxWaitMs: -1 }, { size: 1_000, concurrency: 11 }])
        assert.throws(() => work(() => undefined, options), { code: "INVALID_ARGUMENT" });
    });

    if (name === "queues" || name === "topics") {
      test("a consumer holds at most 256 chunks of large payloads", async () => {
        const { world, calls, work } = await setUp(Array(260).fill("x".repeat(66_000)));
        work(() => undefined, { size: 300, maxWaitMs: 5_000 });
        await world.advance(15_000);
        assert.deepEqual(sizes(calls), [256, 4]);
      });
    }
  });
}

test("the messages of a key keep their order through a split and a retry", async () => {
  const world = new MemoryWorld();
  const queue = addClient(world).q.queue("mail");
  for (const value of ["a1", "b1", "a2", "b2", "a3"]) await world.runUntil(queue.send(value, { key: value[0] }));
  const done = [];
  queue.processBatch(
    (messages) => {
      assert.ok(messages.every(({ value, attempt }) => value !== "a1" || attempt > 1));
      done.push(...messages.map(({ value }) => value));
    },
    { retry: () => 3_000 },
  );
  await world.advance(8_000);
  assert.deepEqual(done, ["b1", "b2", "a1", "a2", "a3"]);
});

for (const isKeyed of [false, true]) {
  test(`the waiting half of a split batch loses no attempt to visibilityMs, with keys: ${isKeyed}`, async () => {
    const world = new MemoryWorld();
    const { q, sleep } = addClient(world);
    const queue = q.queue("mail");
    for (const value of numbers(4)) await world.runUntil(queue.send(value, isKeyed ? { key: value } : {}));
    const calls = [];
    queue.processBatch(
      async (messages) => {
        const call = calls.push(messages.map(({ value, attempt }) => ({ value, attempt })));
        // The time that a batch takes to fill does not count either.
        await sleep(call === 2 ? 3_000 : 700);
        assert.notEqual(call, 1);
      },
      { maxWaitMs: 600, visibilityMs: 1_000 },
    );
    await world.advance(15_000);
    const [whole, stalled, ...later] = calls;
    assert.deepEqual(sizes([whole, stalled, later.flat()]), [4, 2, 4]);
    for (const { value, attempt } of later.flat())
      assert.equal(attempt, stalled.some((each) => each.value === value) ? 2 : 1);
  });
}

describe("the tasks of a batch", () => {
  async function setUp(count, options = {}, each = {}) {
    const world = new MemoryWorld();
    const client = addClient(world);
    const type = client.q.tasks.type("job", { retry: () => 500, ...options });
    const handles = await world.runUntil(
      type.submitAll(numbers(count).map((id) => ({ id, input: { n: Number(id) }, ...each }))),
    );
    const statuses = () => world.runUntil(Promise.all(handles.map((handle) => handle.status())));
    const states = async () => (await statuses()).map(({ state }) => state);
    return { world, ...client, type, handles, statuses, states };
  }

  test("a split discards effects and changes to inputs, and fences the earlier call", async () => {
    const { world, q, type, handles } = await setUp(2);
    let earlier;
    type.workBatch(async (tasks) => {
      for (const task of tasks) task.effect(`${tasks.length}/${task.id}`, `${(task.input.n += 10)}`);
      if (tasks.length > 1) {
        earlier = tasks[1];
        await earlier.checkpoint(100);
        throw new Error("too many");
      }
      await assert.rejects(earlier.guard.put("late", ""), { code: "FENCED" });
      return [tasks[0].input.n + tasks[0].state];
    });
    assert.deepEqual(await world.runUntil(Promise.all(handles.map((handle) => handle.result()))), [10, 111]);
    const found = await world.runUntil(Promise.all(["1/0", "1/1", "2/0", "2/1"].map((key) => q.kv.get(key))));
    assert.deepEqual(found.map(Boolean), [true, true, false, false]);
  });

  test("a cancellation affects only its task, before and during the call", async () => {
    const { world, type, handles, states, sleep } = await setUp(3);
    let aborted;
    type.workBatch(
      async (tasks, { signal }) => {
        await sleep(2_000);
        aborted = [...tasks.map((task) => task.signal.aborted), signal.aborted];
      },
      { maxWaitMs: 1_500 },
    );
    for (const handle of handles.slice(0, 2)) {
      await world.advance(1_000);
      await world.runUntil(handle.cancel());
    }
    await world.advance(3_000);
    assert.deepEqual(
      [await states(), aborted],
      [
        ["cancelled", "cancelled", "done"],
        [true, false, false],
      ],
    );
  });

  test("after a timeout, each task runs alone", async () => {
    const { world, type, statuses } = await setUp(3, { runMs: 1_000 });
    const signals = [];
    type
      .workBatch(
        (tasks, { signal }) => (signals.push(signal), tasks.some(({ id }) => id === "1") ? never() : undefined),
      )
      .on("failed", () => undefined);
    await world.advance(15_000);
    assert.deepEqual(
      (await statuses()).map(({ state, attempts }) => `${state} ${attempts}`),
      ["done 2", "failed 5", "done 2"],
    );
    assert.equal(signals[0].reason.code, "TIMEOUT");
  });

  test("a pause releases a batch that is filling", async () => {
    const { world, type, states } = await setUp(2);
    type.workBatch(() => undefined, { maxWaitMs: 2_000 });
    await world.advance(500);
    await world.runUntil(type.pause());
    await world.advance(5_000);
    assert.deepEqual(await states(), ["waiting", "waiting"]);
  });

  test("per-key limits hold, also for the runs of a split", async () => {
    const { world, q, type, states } = await setUp(
      6,
      { perKey: { concurrency: 2, rate: { limit: 3, windowMs: 10_000 } } },
      { key: "k" },
    );
    const starts = [];
    type.workBatch((tasks) => {
      starts.push(...tasks.map(() => [tasks.length, q.store.clock.now()]));
      assert.equal(tasks.length, 1);
    });
    await world.advance(9_000);
    assert.ok(starts.length <= 3, `${starts.length} starts`);
    await world.advance(90_000);
    assert.equal(Math.max(...starts.map(([size]) => size)), 2);
    assert.deepEqual(await states(), Array(6).fill("done"));
  });

  test("a task with durable steps is postponed until a worker can run them", async () => {
    const {
      world,
      type,
      handles: [handle],
    } = await setUp(1);
    let runs = 0;
    const workflow = async (_, task) => (await task.step("s", () => ++runs), await task.sleep("nap", 5_000), runs);
    const first = type.work(workflow);
    await world.advance(1_000);
    await world.runUntil(first.drain());
    const second = type.workBatch(() => undefined);
    await world.advance(10_000);
    assert.match((await world.runUntil(handle.status())).postponed.message, /it has durable steps.*work\(\)/);
    await world.runUntil(second.drain());
    type.work(workflow);
    assert.equal(await world.runUntil(handle.result()), 1);
  });
});

test("with sharedStarts, a crash repeats no task, and fails at most `concurrency` that never ran", async () => {
  const world = new MemoryWorld();
  const subject = KINDS.tasks(addClient(world).q, { attempts: 1 });
  await world.runUntil(subject.send(numbers(60)));
  const { q, process } = addClient(world);
  const ran = [];
  const options = { concurrency: 4, sharedStarts: true };
  KINDS.tasks(q, { attempts: 1 }).work((value) => {
    if (ran.length < 1 && ran.push(value)) process.kill();
  }, options);
  await world.advance(1_000);
  subject.work((value) => void ran.push(value), options).on("failed", () => undefined);
  await world.advance(12_000);
  assert.deepEqual([ran.length, new Set(ran).size, (await world.runUntil(subject.failures())).length], [57, 57, 4]);
});
