import assert from "node:assert/strict";
import { test } from "node:test";
import { Timeline } from "../simulator/virtual/timeline.ts";
import { testCluster } from "./index.ts";

const HOUR = 3_600_000;
const WEEK = 7 * 24 * HOUR;

test("a week of sleeps, receive timeouts and children is skipped, with and without a limit key", async (t) => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const q = await cluster.connect();
  const options = { perKey: { concurrency: 1 } };
  const waits = {
    sleep: (task) => task.sleep("week", WEEK),
    receive: (task) => task.receive("never", { timeoutMs: WEEK }),
    call: (task) => task.call("child", child, "sleep", { key: "child" }),
    hour: (task) => task.sleep("hour", HOUR),
  };
  const handler = async (kind, task) => {
    const startedAt = await task.step("start", () => cluster.now);
    await waits[kind](task);
    return cluster.now - startedAt;
  };
  const [type, child] = ["job", "child"].map((name) => q.tasks.define(name, handler, options));
  for (const each of [type, child]) each.start();
  const submissions = ["sleep", "receive", "call"].flatMap((input) => [{ input }, { input, key: "k" }]);
  const tasks = await cluster.play(type.submitAll(submissions));
  const schedule = Reflect.get(Timeline.prototype, "schedule");
  let events = 0;
  Timeline.prototype.schedule = function (...args) {
    events++;
    return schedule.apply(this, args);
  };
  t.after(() => (Timeline.prototype.schedule = schedule));
  const assertTook = async (task, ms) => {
    const tookMs = await cluster.play(task.result());
    assert.ok(tookMs >= ms && tookMs < ms + 2_000, String(tookMs));
  };

  // An earlier wait with a key is not missed by the timer that the later ones have set.
  await cluster.advance(HOUR);
  const earlier = await cluster.play(type.submit("hour", { key: "k" }));
  await cluster.advance(2 * HOUR);
  await assertTook(earlier, HOUR);

  await cluster.advance(WEEK - 3 * HOUR);
  for (const task of tasks) await assertTook(task, WEEK);
  assert.ok(events < 100_000, `${events} events`);
});

test("run() returns a result, and its timeout follows the cluster's clock", async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const type = (await cluster.connect()).tasks.define(
    "job",
    async (ms: number, task) => (await task.sleep("pause", ms), ms),
  );
  type.start();
  const week = type.run(WEEK);
  await cluster.advance(WEEK);
  assert.equal(await cluster.play(week), WEEK);
  const from = cluster.now;
  await assert.rejects(cluster.play(type.run(20_000, { id: "1", timeoutMs: 10_000 })), {
    code: "TIMEOUT",
    taskId: "1",
  });
  assert.ok(Math.abs(cluster.now - from - 10_000) < 100, String(cluster.now - from));
  assert.equal(await cluster.play(type.handle("1").result()), 20_000);
});
