import assert from "node:assert/strict";
import { test } from "node:test";
import { clientClock } from "../shared/node/clock.ts";
import { saga } from "../transactions/saga/plan.ts";
import { checkWorkflow, testCluster } from "./index.ts";
import { VirtualDate } from "./virtual-date.ts";

const RealDate = Date;
const DAY = 86_400_000;
const REAL_YEAR = new Date().getUTCFullYear();
const year = (): number => new Date().getUTCFullYear();

async function clusterIn(startYear: number, options = {}) {
  const startDate = new Date(Date.UTC(startYear, 5));
  const cluster = await testCluster({ members: 1, clock: "manual", startDate, ...options });
  const q = await cluster.connect();
  const resultOf = async (handler) => {
    const type = q.tasks.define("t", handler);
    type.start({ replace: true });
    return await cluster.play((await cluster.play(type.submit(null))).result());
  };
  return { cluster, q, resultOf, [Symbol.asyncDispose]: () => cluster.close() };
}

test("gives overlapping scopes their own dates, and restores Date after the last", async () => {
  const [first, second] = [new VirtualDate(() => 1), new VirtualDate(() => 2)];
  const read = async () => [
    await Promise.resolve().then(() => Date.now()),
    Number(new Date()),
    Number(new Date(7)),
    Date(),
  ];
  assert.deepEqual(await Promise.all([first.run(read), second.run(read)]), [
    [1, 1, 7, String(new Date(1))],
    [2, 2, 7, String(new Date(2))],
  ]);
  first[Symbol.dispose]();
  assert.equal(second.run(year), 1970);
  second[Symbol.dispose]();
  assert.equal(second.run(year), REAL_YEAR);
  assert.equal(Date, RealDate);
});

test("the cluster starts at startDate, by default in 2023, and date() follows its time", async () => {
  const startDate = new Date("2031-01-31T23:59:59.999Z");
  await using cluster = await testCluster({ clock: "manual", startDate });
  assert.deepEqual(cluster.date(), startDate);
  await cluster.advance(DAY);
  assert.equal(cluster.date().toISOString(), "2031-02-01T23:59:59.999Z");
  assert.equal((await cluster.connect()).store.clock.wallClock(), Number(cluster.date()));
  await using usual = await testCluster({ members: 1 });
  assert.match(usual.date().toISOString(), /^2023-11-14T/);
  for (const bad of [new Date("soon"), new Date(-1), new Date("2200-01-01"), "2031-01-01"])
    await assert.rejects(testCluster({ startDate: bad }), { code: "INVALID_ARGUMENT", message: /startDate/ });
});

test("each kind of handler sees the cluster's date", async () => {
  await using world = await clusterIn(2077);
  const { cluster, q } = world;
  const seen = {};
  const note = (name: string) => async () => {
    await Promise.resolve();
    seen[name] = [...new Set([...(seen[name] ?? []), year()])];
  };
  const retried = async ({ attempt }) => (await note("step")(), assert.ok(attempt > 1));
  const workflow = q.tasks.define("workflow", async (_, task) => {
    task.onCancel("undo", note("cleanup"));
    await task.step("retried", retried, { retry: () => 10 });
    await task.receive("go");
    await note("handler")();
    await task.receive("never");
  });
  workflow.start({ eagerStart: true });
  const [batch, queue, batchQueue, topic] = [q.tasks.type("b"), q.queue("q"), q.queue("bq"), q.topic("t")];
  batch.workBatch(note("task batch"));
  queue.process(note("queue"));
  batchQueue.processBatch(note("queue batch"));
  topic.group("g").process(note("topic"));
  await cluster.advance(1_000);
  const sagas = q.sagas.define("s", saga().step("a", { run: note("saga") }));
  const handle = await cluster.play(workflow.submit(null));
  await cluster.play(
    Promise.all([batch.submit(1), queue.send("a"), batchQueue.send("a"), topic.publish("a"), sagas.start(1)]),
  );
  await cluster.advance(3_000);
  await cluster.play(handle.send("go"));
  await cluster.advance(3_000);
  await cluster.play(handle.cancel());
  await cluster.advance(3_000);
  const names = ["step", "handler", "cleanup", "task batch", "queue", "queue batch", "topic", "saga"];
  assert.deepEqual(seen, Object.fromEntries(names.map((name) => [name, [2077]])));
});

test("the test, other clusters and what outlives a cluster keep their own dates", async (t) => {
  await using first = await clusterIn(2077);
  await using second = await clusterIn(2088);
  await using plain = await clusterIn(2099, { virtualDate: false });
  const closed = Promise.withResolvers<void>();
  let late: Promise<number> | undefined;
  const outliving = () => ((late = closed.promise.then(year)), year());
  assert.deepEqual(await Promise.all([first.resultOf(outliving), second.resultOf(year), plain.resultOf(year)]), [
    2077,
    2088,
    REAL_YEAR,
  ]);
  assert.equal(year(), REAL_YEAR);
  assert.equal(Date.now, RealDate.now);
  const mocked = t.mock.method(Date, "now", () => 5);
  assert.equal(Date.now(), 5);
  mocked.mock.restore();
  await first.cluster.close();
  closed.resolve();
  assert.deepEqual([await late, await second.resultOf(year)], [REAL_YEAR, 2088]);
  await second.cluster.close();
  assert.equal(Date, RealDate);
});

test("a test keeps its fake date, and handlers keep the cluster's", async (t) => {
  await using world = await clusterIn(2077);
  t.mock.timers.enable({ apis: ["Date"], now: Date.UTC(1999, 5) });
  assert.deepEqual([await world.resultOf(year), year()], [2077, 1999]);
  t.mock.timers.reset();
  assert.deepEqual([await world.resultOf(year), year()], [2077, REAL_YEAR]);
  await world.cluster.close();
  assert.equal(Date, RealDate);
});

test("a client of a real store keeps the real date in a handler", async () => {
  await using world = await clusterIn(2077);
  const years = () => [year(), new Date(clientClock().wallClock()).getUTCFullYear()];
  assert.deepEqual(await world.resultOf(years), [2077, REAL_YEAR]);
});

test("Date is restored if fake timers came and went between two handlers", (t) => {
  for (const runsAfterwards of [false, true]) {
    {
      using date = new VirtualDate(() => 1);
      date.run(year);
      t.mock.timers.enable({ apis: ["Date"], now: Date.UTC(1999, 5) });
      assert.deepEqual([date.run(year), year()], [1970, 1999]);
      t.mock.timers.reset();
      if (runsAfterwards) assert.equal(date.run(year), 1970);
    }
    assert.equal(Date, RealDate);
  }
});

test("checkWorkflow works under a fake date of 0", async (t) => {
  t.mock.timers.enable({ apis: ["Date"] });
  const handler = async (_: null, task) => {
    await task.sleep("a day", DAY);
    return await task.step("today", () => new Date().toISOString().slice(0, 10));
  };
  const { outcome } = await checkWorkflow((q) => q.tasks.define("t", handler), { input: null });
  assert.deepEqual(outcome, { state: "done", result: "1970-01-02" });
});

test("in checkWorkflow, a sleep ends when Date reaches its date", async () => {
  const handler = async (date: Date, task) => {
    await task.sleep("until", date);
    return Math.floor((Date.now() - Number(date)) / DAY);
  };
  const input = new Date(Date.now() + 30 * DAY);
  const { outcome } = await checkWorkflow((q) => q.tasks.define("t", handler), { input });
  assert.deepEqual(outcome, { state: "done", result: 0 });
});
