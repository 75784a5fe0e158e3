/** A current client retries and rewinds failed workflows whose workers run the latest release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUp } from "../../workflows/fixture.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const skip = missingHistory(LATEST);

async function withReleased() {
  const f = setUp();
  const { Quorate } = await importLatest("./core");
  return { ...f, old: new Quorate(f.world.client().store) };
}

for (const released of ["parent", "child", "parent and child"]) {
  test(`an expired child is not repeated if the ${released} ran on ${LATEST}`, { skip }, async () => {
    const { world, q, old, run, assertClean } = await withReleased();
    const define = (name, ...rest) => (released.includes(name) ? old : q).tasks.define(name, ...rest);
    let [runs, isFixed] = [0, false];
    const pay = (_, task) => task.sleep("clearing", 1_000).then(() => task.step("pay", () => ++runs));
    define("child", pay, { keepMs: 1_000 }).start();
    const child = (released.includes("parent") ? old : q).tasks.type("child");
    const parent = (_, task) =>
      Promise.all([task.call("c", child, null), task.step("check", () => assert.ok(isFixed))]);
    define("parent", parent, { attempts: 1 })
      .start()
      .on("failed", () => undefined);
    const handle = await run(q.tasks.type("parent").submit(null));
    await world.advance(90_000);
    isFixed = true;
    for (let round = 0; round < 3; round++) {
      await run(q.tasks.type("parent").retryFailed());
      await world.advance(2_000);
    }
    assert.equal(runs, 1);
    await assertClean("parent");
    await run(handle.retry({ from: "c" }).then(() => handle.result()));
  });
}

test(`a worker of ${LATEST} runs a failed task after its rewind, and keeps the timeline's entry`, {
  skip,
}, async () => {
  const { q, old, run } = await withReleased();
  const payout = async (input, task) => {
    if (input !== null) return input;
    assert.equal(await task.receive("approval"), "new");
    return await task.continueWith("paid");
  };
  old.tasks
    .define("payout", payout, { attempts: 1 })
    .start()
    .on("failed", () => undefined);
  const handle = await run(q.tasks.type("payout").submit(null));
  await assert.rejects(run(handle.send("approval", "old").then(() => handle.result())));
  await run(handle.rewind({ from: "approval", messages: "discard", includeFailed: true }));
  assert.equal(await run(handle.send("approval", "new").then(() => handle.result())), "paid");
  assert.equal((await run(handle.status({ details: true }))).rewinds.length, 1);
});

for (const released of ["parent", "child", "neither"]) {
  test(`a spawned child keeps its mark and is retried, with ${released} on ${LATEST}`, { skip }, async () => {
    const { world, q, old, run } = await withReleased();
    const tasksOf = (name) => (released === name ? old : q).tasks;
    tasksOf("child")
      .define("child", () => assert.fail("down"), { attempts: 1 })
      .start()
      .on("failed", () => undefined);
    const spawn = async (_, task) => (await task.spawn("c", tasksOf("parent").type("child"), null)).id;
    tasksOf("parent").define("parent", spawn).start();
    const parent = await run(q.tasks.type("parent").submit(null));
    const id = await run(parent.result());
    await world.advance(2_000);
    const status = await run(old.tasks.type("child").handle(id).status({ details: true }));
    assert.deepEqual([status.state, status.parent], ["failed", { type: "parent", id: parent.id }]);
    assert.equal(await run(q.tasks.type("child").retryFailed()), 1);
  });
}
