import assert from "node:assert/strict";
import { test } from "node:test";
import { addOutcomes, decodeActivity, sumOf } from "../../../src/work/tasks/format/task/activity.ts";
import { setUp } from "../../workflows/fixture.ts";
import { storedUnder } from "../../workflows/store-faults.ts";
import { addClient } from "../program.ts";

test("workers add up their outcomes in one write each, also when they close, and the key expires", async () => {
  const { world, q, run } = setUp();
  const clients = [addClient(world).q, addClient(world).q];
  const workers = clients.map((client) =>
    client.tasks
      .define("job", (n: number) => assert.ok(n >= 3), { attempts: 2 })
      .start()
      .on("failed", () => undefined),
  );
  const type = q.tasks.type("job");
  const stored = () => storedUnder(world, "task/job//activity")[0];
  const totals = (period) => Object.values(decodeActivity(stored())[period]).reduce((a, b) => sumOf(a, b));
  await run(type.submitAll(Array.from({ length: 100 }, (_, input) => ({ input }))));
  await world.advance(300_000);
  assert.ok(workers.every(({ counts }) => counts.done > 0));
  const { version, lease } = stored();
  assert.deepEqual([version, totals("hour")], [2, [97, 3, 3]]);

  await run(type.submit(7).then((task) => task.result()));
  await run(Promise.all([q, ...clients].map((client) => client.close())));
  assert.deepEqual([stored().lease, totals("day")], [lease, [98, 3, 3]]);
  await world.advance(26 * 3_600_000);
  assert.equal(stored(), undefined);
});

test("the activity keeps only the buckets of the last hour and day", () => {
  const activity = decodeActivity(undefined);
  addOutcomes(activity, new Map(Array.from({ length: 3_000 }, (_, n) => [30_002_999 - n, [1, 0, 0]])));
  const [hour, day] = [Object.keys(activity.hour), Object.values(activity.day)];
  assert.deepEqual([hour.length, hour.at(-1), day.length, day[0]], [61, "30002999", 97, [15, 0, 0]]);
});
