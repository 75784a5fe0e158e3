/** The cache relies on keys that the latest release already writes, so its workers and clients invalidate cached runs too. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { testCluster } from "../../src/testkit/index.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../upgrades/releases.ts";
import { cachingFleet, collect } from "./run-cache-fixture.ts";

const options = { skip: missingHistory(LATEST) };
const loadRelease = async () => (await importEntryPoint(checkOut(LATEST, ["src", "package.json"]), "./core")).Quorate;

test("a run is not continued after a worker of the latest release has held its task", options, async () => {
  const { run, runs, start, submit, send, assertEvicted } = cachingFleet(collect);
  const current = start();
  const task = await submit(3);
  await send(task, "a");
  await run(current.worker.pause());
  const released = start({ Client: await loadRelease() });
  await send(task, "b");
  await run(released.worker.drain());
  assert.deepEqual([runs.length, runs[0].task.signal.aborted], [2, false]);
  current.worker.resume();
  await send(task, "c");
  assert.deepEqual(await run(task.result()), ["a", "b", "c"]);
  assertEvicted(runs[0]);
});

test(
  "a client of the latest release resumes a cached run, and evicts it with wake() or rewind()",
  options,
  async () => {
    let quotes = 0;
    const handler = async (_, task) => [await task.step("quote", () => ++quotes), await collect(2, task)];
    const { run, runs, connect, start, submit, send, settle } = cachingFleet(handler);
    start();
    const task = connect(await loadRelease())
      .q.tasks.type("w")
      .handle((await submit()).id);
    await send(task, "a");
    assert.equal(runs.length, 1);
    await run(task.wake()).then(settle);
    assert.equal(runs.length, 2);
    await run(task.rewind({ from: "quote", messages: "keep" })).then(settle);
    await send(task, "b");
    assert.deepEqual([await run(task.result()), runs.length], [[2, ["a", "b"]], 3]);
  },
);

test("the workers of a test cluster replay after every wait", async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const q = await cluster.connect();
  let runs = 0;
  const type = q.tasks.define("w", async (_, task) => {
    runs++;
    await Promise.all(Array.from({ length: 40 }, (_item, n) => task.step("fill", () => n)));
    for (let n = 0; n < 3; n++) await task.sleep("pause", 1_000);
  });
  type.start();
  await cluster.play(type.submit(null).then((task) => task.result()));
  assert.equal(runs, 4);
});
