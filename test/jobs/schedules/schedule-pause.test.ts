/** Pausing and resuming a schedule, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";

const MINUTE = 60_000;

function setUp() {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const zero = Math.floor(q.store.clock.wallClock() / MINUTE) * MINUTE;
  const run = (promise) => world.runUntil(promise);
  const put = (options) => run(q.schedules.put("s", { task: "t", everyMs: MINUTE, missed: "all", ...options }));
  const listed = async () => (await run(q.schedules.list()))[0];
  /** Runs a scheduler, and returns the minutes of all scheduled tasks so far. */
  const schedule = async (minutes) => {
    const stop = new AbortController();
    const running = q.schedules.run({ signal: stop.signal });
    await world.advance(minutes * MINUTE);
    stop.abort();
    await run(running);
    const tasks = await run(Array.fromAsync(q.tasks.type("t").list()));
    return tasks.map(({ id }) => (Number(id.slice(2)) - zero) / MINUTE).filter(Number.isFinite);
  };
  return { world, q, zero, run, put, listed, schedule };
}

test("a pause survives put(), and resuming makes up none of its occurrences", async () => {
  const { q, run, put, listed, schedule } = setUp();
  await put();
  assert.deepEqual(await schedule(2), [1, 2]);
  assert.equal(await run(q.schedules.pause("s")), true);
  const paused = await listed();
  assert.deepEqual([paused.next, typeof paused.pausedAt], [null, "number"]);
  for (const options of [{}, { everyMs: 2 * MINUTE }, {}]) {
    assert.equal(await put(options), null);
    assert.deepEqual(await schedule(2), [1, 2]);
  }
  assert.equal(await run(q.schedules.pause("s")), true);
  assert.deepEqual(await listed(), paused);
  assert.equal((await run(q.schedules.trigger("s"))).duplicate, false);
  assert.equal(await run(q.schedules.resume("s")), true);
  assert.equal("pausedAt" in (await listed()), false);
  assert.deepEqual(await schedule(2), [1, 2, 9, 10]);
});

test("a pause keeps the bounds and their count", async () => {
  const { q, zero, run, put, listed, schedule } = setUp();
  const bounds = { endAt: zero + 60 * MINUTE, maxRuns: 3 };
  await put({ bounds });
  await schedule(1);
  await run(q.schedules.pause("s"));
  await put({ bounds });
  assert.deepEqual(await schedule(3), [1]);
  assert.deepEqual((await listed()).bounds, { ...bounds, runs: 1 });
  await run(q.schedules.resume("s"));
  assert.deepEqual(await schedule(5), [1, 5, 6]);
});

test("resuming a schedule that is not paused keeps its missed runs, and an unknown name gives false", async () => {
  const { world, q, run, put, schedule } = setUp();
  for (const verb of ["pause", "resume"]) assert.equal(await run(q.schedules[verb]("s")), false);
  await put();
  await world.advance(2 * MINUTE);
  assert.equal(await run(q.schedules.resume("s")), true);
  assert.deepEqual(await schedule(1), [1, 2, 3]);
});

test("a listed pause is restored with a deleted schedule, and changes no existing one", async () => {
  const { q, run, put, listed } = setUp();
  await put();
  await run(q.schedules.pause("s"));
  const paused = await listed();
  await run(q.schedules.delete("s"));
  await run(q.schedules.put("s", paused));
  assert.deepEqual(await listed(), paused);
  await run(q.schedules.resume("s"));
  assert.notEqual(await run(q.schedules.put("s", paused)), null);
  await assert.rejects(put({ pausedAt: 1 }), /call schedules\.pause/);
});

test("the application's old fields pause nothing, and stay", async () => {
  const { q, zero, run, listed, schedule } = setUp();
  const old = { task: "t", everyMs: MINUTE, next: zero + MINUTE, paused: true, pausedAt: 5 };
  await run(q.kv.put("schedule//s/s", JSON.stringify(old)));
  await run(q.schedules.put("s", await listed()));
  assert.deepEqual(await schedule(2), [1, 2]);
  await run(q.schedules.pause("s"));
  await run(q.schedules.resume("s"));
  const { paused, pausedAt } = await listed();
  assert.deepEqual([paused, pausedAt], [true, 5]);
});
