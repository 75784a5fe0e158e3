/** Groups in a test cluster: long idle times, replay checks and deploys. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { NonRetryableError } from "../../../src/index.ts";
import { Timeline } from "../../../src/simulator/virtual/timeline.ts";
import { exportHistory, replayWorkflow, testCluster } from "../../../src/testkit/index.ts";
import { counts, itemsOf } from "./fixture.ts";

const DAY = 86_400_000;
const cluster = await testCluster({ members: 1, clock: "manual" });
const q = await cluster.connect();
after(() => cluster[Symbol.asyncDispose]());

let reads = 0;
const version =
  (name, { group = "rows", members = `${name}-row`, pages = ["a", "b"], end = (rows) => rows.settled() } = {}) =>
  (client) =>
    client.tasks.define(name, async (_, task) => {
      const rows = task.group(group, client.tasks.type(members));
      for (const page of pages) await rows.add(page, () => itemsOf(reads++, 2));
      return await end(rows, task);
    });

async function begin(define) {
  const type = define(q);
  const worker = type.start();
  const handle = await cluster.play(type.submit(null));
  await cluster.advance(2_000);
  await cluster.play(worker.drain());
  return handle;
}

test("a replay check runs no function of an add, and finds a changed add or group", async () => {
  const history = JSON.parse(JSON.stringify(await cluster.play(exportHistory(await begin(version("checked"))))));
  const replay = (changes) => replayWorkflow(version("checked", changes), history, { timeoutMs: 60_000 });
  const before = reads;
  assert.equal((await replay()).verdict, "same");
  const skipping = await replay({ pages: ["a"], end: () => null });
  assert.deepEqual(
    [skipping.verdict, skipping.skipped.map(({ name }) => name)],
    ["changed", ["add: b", "settled: rows"]],
  );
  assert.equal((await replay({ group: "lines" })).verdict, "changed");
  const { verdict, reason } = await replay({ members: "other" });
  assert.equal(verdict, "failed");
  assert.match(reason, /group\.add\("a"\): an earlier run has added its members to another group/);
  assert.equal(reads, before);
});

test("a deploy that renames a group postpones its task instead of missing members, and can be undone", async () => {
  const end = (rows, task) => task.receive("go").then(() => rows.settled());
  const handle = await begin(version("renamed", { end }));
  const renamed = version("renamed", { end, group: "lines" })(q).start();
  await cluster.play(handle.send("go", true));
  await cluster.advance(10_000);
  assert.match((await cluster.play(handle.status())).postponed.message, /of the group "lines".*of the group "rows"/);
  await cluster.play(renamed.drain());

  const workers = [version("renamed", { end })(q).start(), q.tasks.type("renamed-row").work(() => undefined)];
  assert.deepEqual(await cluster.play(handle.result()), counts({ done: 4 }));
  for (const worker of workers) await cluster.play(worker.drain());
});

test("a week in which a parent waits for its group is skipped, and so is the time after it", async (t) => {
  const row = q.tasks.define(
    "late-row",
    (input) => {
      if (input === 0) throw new NonRetryableError("it is broken");
    },
    { keepMs: DAY },
  );
  const parent = q.tasks.define("late", async (_, task) => {
    const rows = task.group("rows", row);
    await rows.add("page", () => [...itemsOf(0, 2), ...itemsOf(2, 1, { delayMs: 7 * DAY })]);
    return { counts: await rows.settled(), at: cluster.now };
  });
  for (const type of [row, parent]) type.start().on("failed", () => undefined);
  const [handle, startedAt] = [await cluster.play(parent.submit(null)), cluster.now];
  const schedule = Reflect.get(Timeline.prototype, "schedule");
  let events = 0;
  Timeline.prototype.schedule = function (...args) {
    events++;
    return schedule.apply(this, args);
  };
  t.after(() => (Timeline.prototype.schedule = schedule));

  await cluster.advance(6 * DAY);
  // Both finished members have expired.
  assert.deepEqual(await cluster.play(Array.fromAsync(handle.group("rows").list({ state: "failed" }))), []);
  assert.deepEqual(await cluster.play(handle.group("rows").counts()), counts({ unfinished: 1, done: 1, failed: 1 }));
  await cluster.advance(DAY);
  const result = await cluster.play(handle.result());
  assert.deepEqual(result.counts, counts({ done: 2, failed: 1 }));
  assert.ok(result.at - startedAt < 7 * DAY + 5_000, String(result.at - startedAt));
  await cluster.advance(3 * DAY);
  await assert.rejects(cluster.play(handle.group("rows").counts()), { code: "TASK_UNKNOWN" });
  assert.ok(events < 100_000, `${events} events`);
});
