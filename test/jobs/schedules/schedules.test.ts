import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { nextTime } from "../../../src/work/schedules/calendar.ts";

const YEAR_MS = 31_536_000_000;

test("each scheduled run fires once with several schedulers, even if one of them is killed", async () => {
  const world = new MemoryWorld();
  const clients = [1, 2, 3].map(() => world.client());
  const stop = new AbortController();
  const runs = clients.map(({ store }) => new Quorate(store).schedules.run({ signal: stop.signal }));
  const q = new Quorate(world.client().store);
  const ids: string[] = [];
  const worker = q.tasks.define("tick", (_: null, { id }) => void ids.push(id)).start({ concurrency: 4 });
  await world.runUntil(q.schedules.put("often", { everyMs: 2_000, task: "tick" }));
  await world.runUntil(q.schedules.put("by cron", { cron: "*/5 * * * * *", timeZone: "Europe/Berlin", task: "tick" }));
  await world.advance(10_000);
  clients[0]?.process.kill();
  await world.advance(20_500);
  const often = ids.filter((id) => id.startsWith("often@"));
  const cron = ids.filter((id) => id.startsWith("by cron@"));
  assert.equal(new Set(ids).size, ids.length);
  assert.ok(often.length >= 14 && often.length <= 16, ids.join());
  assert.ok(cron.length >= 5 && cron.length <= 7, ids.join());
  assert.equal(await world.runUntil(q.schedules.delete("often")), true);
  const before = ids.length;
  await world.advance(4_000);
  assert.ok(ids.length - before <= 1);
  assert.deepEqual(
    (await world.runUntil(q.schedules.list())).map(({ name }) => name),
    ["by cron"],
  );
  stop.abort();
  await world.runUntil(Promise.all(runs.slice(1)));
  await world.runUntil(worker.drain());
});

test("missed runs are skipped, fired once or all fired, according to the missed option", async () => {
  for (const [missed, min, max] of [
    ["skip", 0, 1],
    ["once", 1, 2],
    ["all", 3, 4],
  ] as const) {
    const world = new MemoryWorld();
    const q = new Quorate(world.client().store);
    await world.runUntil(q.schedules.put("s", { everyMs: 70_000, task: "tick", missed }));
    await world.advance(274_000);
    const stop = new AbortController();
    const run = q.schedules.run({ signal: stop.signal });
    await world.advance(1_000);
    stop.abort();
    await world.runUntil(run);
    const { waiting } = await world.runUntil(q.tasks.type("tick").length());
    assert.ok(waiting >= min && waiting <= max, `${missed}: ${waiting}`);
  }
});

test('a schedule with missed: "all" fires only 1,000 of a year\'s missed runs', async () => {
  const world = new MemoryWorld();
  const client = world.client();
  const q = new Quorate(client.store);
  await world.runUntil(q.schedules.put("s", { everyMs: 1_000, task: "tick", missed: "all" }));
  // Moving this client's clock a year ahead has the same effect as a year in which no scheduler ran.
  client.rate.wallShiftMs = YEAR_MS;
  const stop = new AbortController();
  const run = q.schedules.run({ signal: stop.signal });
  await world.advance(240_000);
  stop.abort();
  await world.runUntil(run);
  const { waiting } = await world.runUntil(q.tasks.type("tick").length());
  assert.ok(waiting >= 1_000 && waiting <= 1_240, `${waiting}`);
});

test("a scheduler whose clock is a year ahead fires no run twice, and the schedule recovers after that scheduler is killed", async () => {
  const world = new MemoryWorld();
  const [good, bad] = [world.client(), world.client()];
  const [q, ahead] = [new Quorate(good.store), new Quorate(bad.store)];
  const ids: string[] = [];
  const worker = q.tasks.define("tick", (_: null, { id }) => void ids.push(id)).start({ concurrency: 4 });
  await world.runUntil(q.schedules.put("s", { everyMs: 300_000, task: "tick" }));
  const stop = new AbortController();
  const runs = [q, ahead].map(({ schedules }) => schedules.run({ signal: stop.signal }));
  await world.advance(10_000);
  bad.rate.wallShiftMs = YEAR_MS;
  await world.advance(100_000);
  bad.process.kill();
  await world.advance(200_000);
  const [schedule] = await world.runUntil(q.schedules.list());
  assert.ok((schedule?.next ?? 0) < good.store.clock.wallClock() + YEAR_MS / 2, "the next run time was not moved back");
  await world.advance(1_300_000);
  assert.equal(new Set(ids).size, ids.length);
  assert.ok(ids.length >= 5 && ids.length <= 8, ids.join());
  stop.abort();
  await world.runUntil(runs[0] ?? Promise.resolve());
  await world.runUntil(worker.drain());
});

test("putting a schedule again with the same timing, as on every startup, does not discard a run that is overdue", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const hourly = { everyMs: 3_600_000, task: "tick" } as const;
  const next = (await world.runUntil(q.schedules.put("s", hourly))) as number;
  await world.advance(next - q.store.clock.wallClock() + 600_000);
  assert.equal(await world.runUntil(q.schedules.put("s", { ...hourly, input: "new" })), next);
  const stop = new AbortController();
  const run = q.schedules.run({ signal: stop.signal });
  await world.advance(5_000);
  assert.equal((await world.runUntil(q.tasks.type("tick").length())).waiting, 1);
  // Changing the timing recomputes the next run from the current time.
  const other = await world.runUntil(q.schedules.put("s", { everyMs: 60_000, task: "tick" }));
  assert.ok((other ?? 0) > q.store.clock.wallClock());
  stop.abort();
  await world.runUntil(run);
});

test("a schedule that the client cannot evaluate, such as one with an unknown time zone, does not block other schedules", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  await world.runUntil(q.schedules.put("often", { everyMs: 1_000, task: "tick" }));
  const next = q.store.clock.wallClock() + 1_000;
  const newer = { cron: "* * * * *", timeZone: "Europe/Atlantis", task: "tick", missed: "once", next };
  await world.runUntil(q.kv.put("schedule//s/newer", JSON.stringify(newer)));
  const stop = new AbortController();
  const run = q.schedules.run({ signal: stop.signal });
  await world.advance(5_500);
  assert.ok((await world.runUntil(q.tasks.type("tick").length())).waiting >= 4);
  stop.abort();
  await world.runUntil(run);
});

test("trigger() does not change the next run time; a corrupt or rejected schedule does not block other schedules", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const tick = q.tasks.define("tick", (input: string, { id }) => `${input} ${id.split("-")[0]}`);
  const worker = tick.start();
  const next = await world.runUntil(q.schedules.put("a b", { cron: "0 9 * * *", task: "tick", input: "by hand" }));
  const task = await world.runUntil(q.schedules.trigger("a b"));
  assert.equal(await world.runUntil(task?.result() ?? Promise.resolve(null)), "by hand a b@now");
  assert.equal((await world.runUntil(q.schedules.list()))[0]?.next, next);
  assert.equal(await world.runUntil(q.schedules.trigger("nobody")), null);
  for (const bad of [
    { task: "a//b" },
    { task: "tick", input: () => 1 },
    { task: "tick", input: "x".repeat(1_400_000) },
  ]) {
    await assert.rejects(world.runUntil(q.schedules.put("bad", { everyMs: 1_000, ...bad })), {
      code: "INVALID_ARGUMENT",
    });
  }
  await world.runUntil(q.kv.put("schedule//s/spoiled", "no json"));
  // This schedule's name makes its task IDs exceed the length limit.
  const refused = { everyMs: 1_000, task: "tick", next: 1_000 };
  await world.runUntil(q.kv.put(`schedule//s/${"n".repeat(512)}`, JSON.stringify(refused)));
  await world.runUntil(q.schedules.put("often", { everyMs: 1_000, task: "tick", input: "often" }));
  assert.deepEqual(
    (await world.runUntil(q.schedules.list())).map(({ name }) => name.slice(0, 5)),
    ["a b", "nnnnn", "often"],
  );
  const stop = new AbortController();
  const run = q.schedules.run({ signal: stop.signal });
  await world.advance(3_500);
  assert.ok(worker.counts.done >= 3, `${worker.counts.done}`);
  stop.abort();
  await world.runUntil(run);
  await world.runUntil(worker.drain());
});

test("a schedule with a 480-character name can run its task, and put() rejects a longer name", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const type = q.tasks.define("tick", () => "tock");
  const worker = type.start();
  const often = { everyMs: 1_000, task: "tick" };
  await assert.rejects(q.schedules.put("n".repeat(481), often), { code: "INVALID_ARGUMENT", message: /480/ });
  const name = "n".repeat(480);
  await world.runUntil(q.schedules.put(name, often));
  const task = await world.runUntil(q.schedules.trigger(name));
  assert.equal(await world.runUntil(task?.result() ?? Promise.resolve(null)), "tock");
  await world.runUntil(worker.drain());
});

test("nextTime honours time zones, and rejects invalid cron expressions and intervals", () => {
  const noon = Date.UTC(2026, 2, 28, 12);
  // Daylight saving time starts in Berlin in the night after `noon`, so 09:30 on the next day is 07:30 UTC.
  const next = nextTime({ cron: "30 9 * * *", timeZone: "Europe/Berlin" }, noon);
  assert.equal(next, Date.UTC(2026, 2, 29, 7, 30));
  assert.equal(nextTime({ everyMs: 1_000 }, 1_500), 2_000);
  assert.throws(() => nextTime({ cron: "every day" }, noon), { code: "INVALID_ARGUMENT", message: /every day/ });
  assert.throws(() => nextTime({ everyMs: 1 }, noon), { code: "INVALID_ARGUMENT" });
});
