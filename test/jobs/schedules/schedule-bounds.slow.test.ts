/** The start, end and run limit of schedules, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";

const MINUTE = 60_000;

function setUp() {
  const world = new MemoryWorld();
  const clients = [0, 1, 2].map(() => new Quorate(world.client().store));
  const [q] = clients;
  const zero = Math.floor(q.store.clock.wallClock() / MINUTE) * MINUTE;
  const at = (minute) => zero + minute * MINUTE;
  const run = (promise) => world.runUntil(promise);
  /** All clients put the schedule at once, as in a deploy. */
  const put = async (bounds, options = { everyMs: MINUTE }) =>
    (await run(Promise.all(clients.map(({ schedules }) => schedules.put("s", { task: "t", bounds, ...options })))))[0];
  /** Runs three schedulers, and returns the minutes of all scheduled tasks so far. */
  const schedule = async (minutes) => {
    const stop = new AbortController();
    const running = clients.map(({ schedules }) => schedules.run({ signal: stop.signal }));
    await world.advance(minutes * MINUTE);
    stop.abort();
    await run(Promise.all(running));
    const tasks = await run(Array.fromAsync(q.tasks.type("t").list()));
    return tasks.map(({ id }) => (Number(id.slice(2)) - zero) / MINUTE).filter(Number.isFinite);
  };
  return { world, q, at, run, put, schedule };
}

for (const when of [{ everyMs: MINUTE }, { cron: "* * * * *", timeZone: "Asia/Tokyo" }]) {
  test(`${Object.keys(when)[0]}: both dates are inclusive, and a deploy after the end runs nothing`, async () => {
    const { at, put, schedule } = setUp();
    await put(undefined, when);
    assert.equal(await put({ startAt: at(5) + 1 }, when), at(6));
    const bounds = { startAt: new Date(at(5)), endAt: at(7) };
    assert.equal(await put(bounds, when), at(5));
    assert.deepEqual(await schedule(9), [5, 6, 7]);
    assert.equal(await put(bounds, when), null);
    await put({ endAt: at(10) }, when);
    assert.deepEqual(await schedule(3), [5, 6, 7, 10]);
  });
}

test("the count outlasts deploys and new timings, and only a higher limit or a deletion allows more", async () => {
  const { q, run, put, schedule } = setUp();
  for (let deploy = 0; deploy < 5; deploy++) {
    await put({ maxRuns: 3, startAt: q.store.clock.wallClock() });
    await run(q.schedules.trigger("s"));
    await schedule(1);
  }
  const [listed] = await run(q.schedules.list());
  assert.deepEqual([listed.next, listed.bounds.runs], [null, 3]);
  assert.equal(await run(q.schedules.put("s", listed)), null);
  assert.equal(await put({ maxRuns: 3 }, { everyMs: 1_000 }), null);
  await put({ maxRuns: 4 });
  assert.deepEqual(await schedule(2), [1, 2, 3, 6]);
  await run(q.schedules.delete("s"));
  await put({ maxRuns: 1 });
  assert.deepEqual(await schedule(2), [1, 2, 3, 6, 8]);
});

test("catching up stays within the bounds", async () => {
  for (const [missed, maxRuns, expected] of [
    ["all", 9, [2, 3, 4]],
    ["all", 2, [2, 3]],
    ["once", 9, [2]],
    ["skip", 9, []],
  ]) {
    const { world, at, put, schedule } = setUp();
    const deploy = () => put({ startAt: at(2), endAt: at(4), maxRuns }, { everyMs: MINUTE, missed });
    await deploy();
    await world.advance(10 * MINUTE);
    await deploy();
    assert.deepEqual(await schedule(2), expected);
  }
});

test("an occurrence that overlaps does not count", async () => {
  const { q, run, put, schedule } = setUp();
  await put({ maxRuns: 1 }, { everyMs: MINUTE, overlap: "skip" });
  const triggered = await run(q.schedules.trigger("s"));
  assert.deepEqual(await schedule(2), []);
  await run(triggered.cancel());
  assert.deepEqual(await schedule(1), [3]);
  assert.equal((await run(q.schedules.list()))[0].next, null);
});

test("invalid bounds are rejected, and the application's own fields of an earlier release have no effect", async () => {
  const { q, at, run, put, schedule } = setUp();
  const times = [at(1) / 1_000, "tomorrow", new Date(Number.NaN), 1e20].map((endAt) => ({ endAt }));
  for (const bounds of [...times, { maxRuns: 0 }, { maxRuns: 1, endDate: 1 }, { startAt: at(2), endAt: at(1) }]) {
    await assert.rejects(put(bounds), { code: "INVALID_ARGUMENT" });
  }
  const stored = { task: "t", everyMs: MINUTE, bounds: { north: 1 }, limit: 1, format: 2, next: at(1) };
  await run(q.kv.put("schedule//s/s", JSON.stringify(stored)));
  await run(q.schedules.put("s", (await run(q.schedules.list()))[0]));
  assert.deepEqual(await schedule(2), [1, 2]);
  assert.deepEqual((await run(q.schedules.list()))[0].bounds, { north: 1 });
});
