/** Workers and clients of the latest release finish tasks and messages that have optional stored data. */
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const forever = () => new Promise(() => undefined);

describe(`${LATEST} takes over`, { skip: missingHistory(LATEST) }, () => {
  let released;
  before(async () => {
    released = await importLatest("./core");
  });

  function setUp(t) {
    captureWarnings(t);
    const world = new MemoryWorld();
    const run = (promise) => world.runUntil(promise);
    const { store, process } = world.client();
    const q = new current.Quorate(store, { sessionTtlMs: 4_000 });
    const old = new released.Quorate(world.client().store);
    const dump = async () => {
      const entries = await run(Array.fromAsync(old.kv.range({ prefix: "" })));
      return entries.map(({ key, value }) => `${key}=${value}`).join("\n");
    };
    /** Kills the current client, which must have stored the given data. */
    const crash = async (...patterns) => {
      await world.advance(1_000);
      process.kill();
      for (const pattern of patterns) assert.match(await dump(), pattern);
    };
    const assertNoSteps = async () => {
      await world.advance(3_000);
      assert.doesNotMatch(await dump(), /\/\/steps\//);
    };
    return { world, run, q, old, crash, assertNoSteps };
  }

  test("a step whose start is stored, with the same idempotency key", async (t) => {
    const { world, run, q, old, crash, assertNoSteps } = setUp(t);
    const keys = { late: [], failed: [], restarted: [] };
    const charge = (task, finish, options?) =>
      task.step("charge", ({ key }) => finish(keys[task.id].push(key)), options);
    const options = { runMs: 1_500, retry: () => 20_000 };
    q.tasks
      .type("job", options)
      .work(
        async (_, task) => {
          if (task.id !== "restarted") await charge(task, forever, { recordStart: false });
          await charge(task, (runs) => (runs === 1 ? null : forever()), { recordStart: true });
          throw new current.NonRetryableError("injected failure");
        },
        { concurrency: 3 },
      )
      .on("failed", () => undefined);
    const type = old.tasks.type("job");
    for (const id of Object.keys(keys)) await run(type.submit(null, { id, attempts: id === "failed" ? 1 : 5 }));
    await world.advance(3_000);
    assert.equal(await run(type.handle("restarted").retry({ from: "charge" })), true);
    await crash(/"isLateStart":true/, /"startedIn":1/);
    assert.equal(await run(type.handle("failed").retry()), true);
    type.work((_, task) => charge(task, () => "charged"));
    for (const id of Object.keys(keys)) assert.equal(await run(type.handle(id).result()), "charged");
    const firstUses = Object.values(keys).map((used) => used.map((key) => used.indexOf(key)).join());
    assert.deepEqual(firstUses, ["0,0", "0,0", "0,1,1"]);
    await assertNoSteps();
  });

  test("a continued task with markers of cleanups and children", async (t) => {
    const { run, q, old, crash, assertNoSteps } = setUp(t);
    const undone = [];
    const start = ({ tasks }) => {
      const child = tasks.define("child", () => null);
      child.start();
      tasks.type("job").work(async (round, task) => {
        task.onCancel("undo", () => void undone.push(task.id));
        await task.call("help", child, null, { key: "c" });
        if (round === 1) await task.receive("go");
        return round === 2 ? round : task.continueWith(round + 1);
      });
    };
    start(q);
    const [done, cancelled] = await run(old.tasks.type("job").submitAll([{ input: 0 }, { input: 0 }]));
    await crash(/k\/last-cleanup=/, /k\/children\/child\//);
    start(old);
    await run(done.send("go"));
    await run(cancelled.cancel());
    assert.equal(await run(done.result()), 2);
    await assert.rejects(run(cancelled.result()), { code: "TASK_CANCELLED" });
    assert.deepEqual(undone, [cancelled.id]);
    assert.equal((await run(old.tasks.type("child").counts())).done, 5);
    await assertNoSteps();
  });

  const SOURCES = {
    tasks: ({ tasks }) => ({
      send: (value) => tasks.type("job").submit(value),
      start: (handler, options) => tasks.type("job", { retry: () => 100 }).workBatch(handler, options),
    }),
    "queue messages": (q) => ({
      send: (value) => q.queue("job").send(value),
      start: (handler, options) => q.queue("job").processBatch(handler, { ...options, retry: () => 100 }),
    }),
    "topic messages": (q) => ({
      send: (value) => q.topic("job").publish(value),
      start: (handler, options) =>
        q
          .topic("job")
          .group("g")
          .processBatch(handler, { ...options, retry: () => 100 }),
    }),
  };
  for (const [name, sourceOf] of Object.entries(SOURCES)) {
    for (const attempt of [1, 2]) {
      test(`${name} of a batch that was split in attempt ${attempt}`, async (t) => {
        const { world, run, q, old, crash } = setUp(t);
        const options = { size: 4, maxWaitMs: 500 };
        const worker = sourceOf(q).start((items) => {
          if (items[0].attempt < attempt) return items.map(() => new Error("injected failure"));
          if (items.length === 4) throw new Error("injected failure");
          return current.snooze(10_000);
        }, options);
        await world.advance(1_000);
        await run(Promise.all(["a", "b", "c", "d"].map(sourceOf(old).send)));
        await world.advance(3_000);
        await run(worker.drain());
        await crash(new RegExp(`=00${attempt - 1}(\\.0)?$`, "m"));
        const attempts = [];
        sourceOf(old).start((items) => void attempts.push(...items.map((item) => item.attempt)), options);
        await world.advance(20_000);
        assert.deepEqual(attempts, [attempt, attempt, attempt, attempt]);
      });
    }
  }
});
