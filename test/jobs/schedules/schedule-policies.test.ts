import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { snooze } from "../../../src/index.ts";
import { nextTime } from "../../../src/work/schedules/calendar.ts";
import { dueRun } from "../../../src/work/schedules/due-run.ts";
import { assertInvalid, captureWarnings } from "../../manual/arguments/support.ts";

const MIDNIGHT = Date.UTC(2027, 0, 4);

/** Returns the runs that a scheduler submits at `now`, as offsets from the first due time. */
function submitted(when, missed, now) {
  const runs = [];
  for (let stored = { ...when, task: "t", missed, next: MIDNIGHT }; stored.next <= now;) {
    const { at, ...changes } = dueRun(stored, now);
    if (at !== null) runs.push(at - MIDNIGHT);
    stored = { ...stored, ...changes };
  }
  return runs;
}

for (const [periodMs, cron, graceMs] of [
  [1_000, "* * * * * *", 1_000],
  [10_000, "*/10 * * * * *", 5_000],
  [60_000, "* * * * *", 30_000],
  [3_600_000, "0 * * * *", 60_000],
]) {
  test(`with a period of ${periodMs} ms, only the latest run is on time, for ${graceMs} ms`, () => {
    for (const when of [{ everyMs: periodMs }, { cron }]) {
      for (const missedRuns of [0, 1, 2, 12, 100_000]) {
        const latest = missedRuns * periodMs;
        for (const lateMs of [0, graceMs - 1]) {
          assert.deepEqual(submitted(when, "skip", MIDNIGHT + latest + lateMs), [latest]);
          assert.deepEqual(submitted(when, "once", MIDNIGHT + latest + lateMs), [latest]);
        }
        if (graceMs === periodMs) continue;
        const tooLate = MIDNIGHT + latest + graceMs + 1;
        assert.deepEqual(submitted(when, "skip", tooLate), []);
        assert.deepEqual(submitted(when, "once", tooLate), [0]);
        if (missedRuns <= 12) assert.equal(submitted(when, "all", tooLate).length, missedRuns + 1);
      }
    }
  });
}

test("a fractional interval always advances", () => {
  for (let at = MIDNIGHT, count = 0; count < 1_000; count++) {
    const next = nextTime({ everyMs: 10_000 / 3 }, at);
    assert.ok(next - at > (count === 0 ? 0 : 3_333) && next - at < 3_334);
    at = next;
  }
});

function fixture() {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const schedulers = [1, 2, 3].map(() => new Quorate(world.client().store));
  const stop = new AbortController();
  return {
    world,
    q,
    put: (options, name = "s") =>
      world.runUntil(q.schedules.put(name, { everyMs: 1_000, task: "t", overlap: "skip", ...options })),
    schedule: () => {
      for (const { schedules } of schedulers) void schedules.run({ signal: stop.signal });
    },
    ids: async (type = "t") => (await world.runUntil(Array.fromAsync(q.tasks.type(type).list()))).map(({ id }) => id),
    [Symbol.dispose]: () => stop.abort(),
  };
}

test('overlap: "skip" submits nothing while a task waits, runs or is retried, and continues when it has finished', async () => {
  using f = fixture();
  await f.put({});
  f.schedule();
  await f.world.advance(5_000);
  assert.equal((await f.ids()).length, 1);
  const finish = Promise.withResolvers();
  const handler = (_, { attempt }) => (attempt === 1 ? Promise.reject(new Error("again")) : finish.promise);
  const worker = f.q.tasks.define("t", handler, { retry: { baseMs: 3_000 } }).start({ concurrency: 5 });
  await f.world.advance(10_000);
  assert.equal((await f.ids()).length, 1);
  finish.resolve();
  await f.world.runUntil(worker.drain());
  await f.world.advance(5_000);
  assert.equal((await f.ids()).length, 2);
});

test('overlap: "skip" holds after the schedule is put again, changed, or deleted and created', async () => {
  using f = fixture();
  await f.put({ overlap: "allow" });
  f.schedule();
  await f.world.advance(2_500);
  await f.put({});
  const ids = await f.ids();
  assert.ok(ids.length >= 2);
  // An older task counts too.
  await f.world.runUntil(f.q.tasks.type("t").handle(ids.at(-1)).cancel());
  await f.world.runUntil(f.q.schedules.delete("s"));
  for (const options of [{}, {}, { everyMs: 2_000 }, { task: "other" }, { task: "other", input: 1 }]) {
    await f.put(options);
    await f.world.advance(3_000);
    assert.deepEqual([await f.ids(), await f.ids("other")], [ids, []]);
  }
  for (const id of ids) await f.world.runUntil(f.q.tasks.type("t").handle(id).cancel());
  await f.world.advance(3_000);
  assert.equal((await f.ids("other")).length, 1);
});

test('overlap: "skip" submits one task after an outage, and ignores tasks with similar IDs', async () => {
  for (const missed of ["skip", "once", "all"]) {
    using f = fixture();
    await f.put({ missed });
    await f.put({ missed }, "s@9");
    await f.world.runUntil(f.q.tasks.type("t").submit(null, { id: "s@example.com" }));
    await f.world.advance(90_000);
    f.schedule();
    await f.world.advance(3_000);
    assert.equal((await f.ids()).length, 3, missed);
    const [{ next }] = await f.world.runUntil(f.q.schedules.list());
    const lateMs = f.q.store.clock.wallClock() - next;
    assert.ok(lateMs < 1_000, `${missed}: ${lateMs} ms late`);
  }
});

test('with overlap: "skip", concurrent triggers submit one task, which also holds back scheduled runs', async () => {
  using f = fixture();
  await f.put({});
  const clients = [f.q, f.q, new Quorate(f.world.client().store)];
  const tasks = await f.world.runUntil(Promise.all(clients.map((q) => q.schedules.trigger("s"))));
  assert.equal(tasks.filter(({ duplicate }) => !duplicate).length, 1);
  f.schedule();
  await f.world.advance(3_000);
  assert.deepEqual(await f.ids(), [...new Set(tasks.map(({ id }) => id))]);
});

test("scheduled and triggered tasks get the schedule's key and priority, and list() shows only the options", async () => {
  using f = fixture();
  const options = { overlap: "skip", key: "tenant", priority: 0 };
  await f.put(options);
  await f.put({ ...options, everyMs: 1e12 }, "manual");
  await f.world.runUntil(f.q.schedules.trigger("manual"));
  f.schedule();
  await f.world.advance(2_000);
  const records = await f.world.runUntil(Array.fromAsync(f.q.kv.range({ prefix: "task/t//t/" })));
  assert.deepEqual(
    records.map(({ value }) => JSON.parse(value)).map(({ key, priority }) => `${key} ${priority}`),
    ["tenant 0", "tenant 0"],
  );
  const { next: _, ...listed } = (await f.world.runUntil(f.q.schedules.list()))[1];
  assert.deepEqual(listed, { name: "s", everyMs: 1_000, task: "t", missed: "once", ...options });
});

for (const bad of [{ overlap: "skp" }, { priority: 10 }, { priority: 1.5 }, { key: "" }, { key: "\ud83d" }]) {
  test(`put() refuses ${JSON.stringify(bad)}`, async () => {
    using f = fixture();
    const options = { everyMs: 1_000, task: "t", ...bad };
    for (const given of [options, Object.assign(new (class Settings {})(), options)])
      await assertInvalid(() => f.world.runUntil(f.q.schedules.put("s", given)), `${Object.keys(bad)[0]} is`);
    assert.deepEqual(await f.world.runUntil(f.q.schedules.list()), []);
  });
}

test('overlap: "skip" continues after its tasks are removed, expire or have their IDs reused', async () => {
  using f = fixture();
  await f.put({ everyMs: 120_000, key: "k" });
  f.schedule();
  const type = f.q.tasks.type("t", { keepMs: 1_000 });
  await f.world.advance(120_100);
  const [first] = await f.ids();
  await f.world.runUntil(type.handle(first).cancel());
  await f.world.runUntil(type.handle(first).remove());
  await f.world.runUntil(type.submit(null, { id: first }));
  await f.world.advance(240_000);
  assert.deepEqual(await f.ids(), [first]);
  await f.world.runUntil(type.purge({ state: ["blocked", "waiting"] }));
  const ran = [];
  type.work((_, { id }) => void ran.push(id));
  await f.world.advance(360_000);
  assert.deepEqual([ran.length, new Set([first, ...ran]).size], [3, 4]);
});

test('overlap: "skip" holds when the clock jumps forward and back', async (t) => {
  using f = fixture();
  await f.put({ everyMs: 10_000 });
  const { clock } = f.q.store;
  const wallClock = clock.wallClock.bind(clock);
  const ahead = t.mock.method(clock, "wallClock", () => wallClock() + 3_600_000);
  const stop = new AbortController();
  void f.q.schedules.run({ signal: stop.signal });
  await f.world.advance(1_000);
  ahead.mock.restore();
  f.schedule();
  await f.world.advance(150_000);
  const ids = await f.ids();
  assert.equal(ids.length, 1);
  await f.world.runUntil(f.q.tasks.type("t").handle(ids[0]).cancel());
  await f.world.advance(50_000);
  assert.equal((await f.ids()).length, 2);
  stop.abort();
});

test("an application's own fields with the names of options do not stop a schedule", async () => {
  using f = fixture();
  const own = { everyMs: 1_000, task: "t", overlap: "skip", priority: "high", key: { id: 1 }, next: 0 };
  await f.world.runUntil(f.q.kv.put("schedule//s/s", JSON.stringify(own)));
  const stored = { everyMs: 1_000, task: "t", priority: 99, overlap: "skip", next: 0 };
  await f.world.runUntil(f.q.kv.put("schedule//s/old", JSON.stringify(stored)));
  f.schedule();
  await f.world.advance(2_000);
  assert.equal((await f.ids()).length, 2);
  assert.equal((await f.world.runUntil(f.q.schedules.list()))[1].priority, "high");
});

for (const { cause, prepare, afterMs, message } of [
  { cause: "has no worker", prepare: () => undefined, afterMs: 15_000, message: /has no worker: start one/ },
  { cause: "is paused", prepare: (type) => type.pause(), afterMs: 15_000, message: /is paused: resume it/ },
  {
    cause: "never finishes it",
    prepare: (type) => void type.work(() => snooze(3_600_000)),
    afterMs: 610_000,
    message: /after 10 minutes: check its status/,
  },
]) {
  test(`overlap: "skip" warns once about a task whose type ${cause}, also after a rename`, async (t) => {
    const warnings = captureWarnings(t);
    const world = new MemoryWorld();
    const q = new Quorate(world.client().store);
    const options = { everyMs: 5_000, overlap: "skip" };
    await world.runUntil(Promise.resolve(prepare(q.tasks.type("old"))));
    await world.runUntil(q.schedules.put("s", { ...options, task: "old" }));
    const { id } = await world.runUntil(q.schedules.trigger("s"));
    await world.runUntil(q.schedules.put("s", { ...options, task: "new" }));
    void q.schedules.run();
    await world.advance(afterMs - 10_000);
    assert.deepEqual(warnings, []);
    await world.advance(60_000);
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], message);
    assert.ok(warnings[0].includes(`q.tasks.type("old").handle("${id}").cancel()`), warnings[0]);
  });
}

test("a scheduler warns about a schedule that it cannot evaluate", async (t) => {
  const warnings = captureWarnings(t);
  using f = fixture();
  const stored = { cron: "* * * * *", timeZone: "Mars/Olympus", task: "t", next: 0 };
  await f.world.runUntil(f.q.kv.put("schedule//s/mars", JSON.stringify(stored)));
  f.schedule();
  await f.world.advance(1_000);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /ignores the schedule at "schedule\/\/s\/mars" until it is put again: .*Mars\/Olympus/);
});
