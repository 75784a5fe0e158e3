/** The table and the histogram of steps, with known durations in virtual time. */
// Needs its own process: the histogram belongs to the process.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../../src/client/connection/testing/memory-world.ts";
import { createMonitor } from "../../../../src/integrations/monitoring/index.ts";
import { readStepDurations } from "../../../../src/work/operations.ts";
import { addClient } from "../../program.ts";

function serve(name, handler) {
  const world = new MemoryWorld();
  const { q, sleep } = addClient(world);
  const type = q.tasks.type(name, { attempts: 1 });
  const worker = type.work((input, task) => handler(input, task, sleep), { concurrency: 250 }).on("failed", () => {});
  const finish = async (inputs) => {
    const handles = await world.runUntil(type.submitAll(inputs.map((input) => ({ input, id: `t${input}` }))));
    await world.runUntil(Promise.allSettled(handles.map((handle) => handle.result())));
  };
  const revision = async () =>
    (await world.runUntil(q.store.txn({ compare: [], success: [], failure: [] }))).header.revision;
  const read = async () => {
    await world.runUntil(worker.drain());
    // The worker still writes its statistics and ends its session.
    await world.advance(90_000);
    const before = await revision();
    const durations = await world.runUntil(readStepDurations({ type: name }, { q, call: {} }));
    assert.equal(await revision(), before);
    return durations;
  };
  return { world, q, finish, read };
}

const inSeconds = ({ kind, name, count, medianMs, p95Ms, slowest }) => [
  `${kind} ${name}`,
  count,
  ...[medianMs, p95Ms, slowest.ms].map((ms) => Math.round(ms / 1_000)),
];
const range = (first, last) => Array.from({ length: last - first + 1 }, (_, at) => first + at);

test("each step has its count, median, 95th percentile and slowest task, with backoffs, and waits are apart", async () => {
  const { finish, read } = serve("order", async (n, task, sleep) => {
    await task.step(`charge ${n}`, () => sleep(n * 1_000));
    await task.sleep("cool down", 30_000);
    const flaky = ({ attempt }) => (n === 7 && attempt === 1 ? Promise.reject(new Error("503")) : sleep(1_000));
    await task.step("ship", flaky, { attempts: 2, retry: () => 40_000 });
    if (n === 20) throw new Error("a failed task counts too");
  });
  await finish(range(1, 20));
  const { sample, steps, waits } = await read();
  assert.deepEqual(sample, { tasks: 20, skipped: 0, sortedBy: "time", omittedNames: 0 });
  assert.deepEqual(steps.map(inSeconds), [
    ["step charge *", 20, 10, 19, 20],
    ["step ship", 20, 1, 1, 41],
  ]);
  assert.deepEqual([steps[0].slowest.id, steps[1].slowest.id], ["t20", "t7"]);
  assert.deepEqual(waits.map(inSeconds), [["sleep cool down", 20, 30, 30, 30]]);
});

test("the sample is the latest 200 tasks, and the note says what is left out", async () => {
  const { finish, read } = serve("many", (n, task, sleep) => task.step(n < 0 ? "old" : `x${n}`, () => sleep(1)));
  await finish(range(-5, -1));
  await finish(range(1, 200));
  const { sample, steps, note } = await read();
  assert.deepEqual([sample.tasks, steps.length, sample.omittedNames], [200, 100, 100]);
  assert.match(note, /latest 200 finished tasks.*without a row: 100/);
});

test("a task whose steps do not fit in the bytes that are read is left out, and the note says so", async () => {
  const { finish, read } = serve("large", async (_, task) => {
    for (const at of range(1, 12)) await task.step(`page ${at}`, () => "x".repeat(1_000_000));
    throw new Error("a failed task keeps its results");
  });
  await finish([1, 2, 3]);
  const { sample, steps, note } = await read();
  assert.deepEqual([sample.tasks, sample.skipped, steps[0].count], [2, 1, 24]);
  assert.match(note, /leaves out 1 .* 32 MiB/);
});

test("the histogram exists only on request, counts no replay, and names at most 20 steps of a type", async () => {
  const { world, q, finish } = serve("timed", async (n, task, sleep) => {
    await task.step(`charge ${n}`, () => sleep(2_000));
    await task.sleep("replay", 10_000);
    for (const at of range(1, 25)) await task.step(`x${at}`, () => undefined);
  });
  const series = async (suffix) =>
    (await world.runUntil(createMonitor(q).metrics()))
      .split("\n")
      .filter((line) => line.startsWith(`quorate_step_duration_seconds_${suffix}`));
  await finish([1]);
  assert.deepEqual(await series(""), []);
  createMonitor(q, { stepDurations: true });
  await finish([2, 3]);
  const counts = await series("count");
  assert.equal(counts.length, 21);
  assert.match(counts[0], /\{quorate_task_type="timed",quorate_step_name="charge \*"\} 2$/);
  assert.match(counts[20], /"_OTHER"\} 12$/);
  assert.equal(Math.round(Number((await series("sum"))[0].split(" ").at(-1))), 4);
});
