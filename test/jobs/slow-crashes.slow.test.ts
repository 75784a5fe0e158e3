/** A task that crashes its workers late does not use up the attempts of the tasks beside it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";

function setUp() {
  const world = new MemoryWorld();
  const startWorkers = (handler) => {
    const { store, process } = world.client();
    const [q, state] = [new Quorate(store), { isAlive: true }];
    const host = {
      sleep: (ms) => new Promise((resolve) => store.clock.after(ms, resolve)),
      crash: () => new Promise(() => ((state.isAlive = false), process.kill())),
    };
    for (const name of ["a", "b"]) {
      const type = q.tasks.define(name, (input) => handler(input, host), { attempts: 3 });
      type.start({ concurrency: 4 }).on("failed", () => undefined);
    }
    return state;
  };
  return { world, startWorkers, q: new Quorate(world.client().store), run: (promise) => world.runUntil(promise) };
}

for (const attempts of [3, 6]) {
  test(`healthy tasks of two types finish beside one that crashes after 20 s, and has ${attempts} attempts`, async () => {
    const { world, startWorkers, q, run } = setUp();
    const handles = [await run(q.tasks.type("a").submit("poison", { attempts }))];
    for (const name of ["a", "a", "b", "b"]) handles.push(await run(q.tasks.type(name).submit("healthy")));
    const handler = (input, { sleep, crash }) => (input === "poison" ? sleep(20_000).then(crash) : sleep(45_000));
    for (let [seconds, worker] = [0, { isAlive: false }]; seconds < 600; seconds += 5) {
      if (!worker.isAlive) worker = startWorkers(handler);
      await world.advance(5_000);
    }
    const statuses = await run(Promise.all(handles.map((handle) => handle.status())));
    assert.deepEqual(
      statuses.map(({ state }) => state),
      ["failed", "done", "done", "done", "done"],
    );
  });
}

test("a last attempt delays another for ten minutes at most, and no new task", async () => {
  const { world, startWorkers, q, run } = setUp();
  const type = q.tasks.type("a");
  await run(type.submitAll([1, 2].map(() => ({ input: "old", attempts: 2 }))));
  startWorkers((_, { sleep, crash }) => sleep(1_000).then(crash));
  await world.advance(5_000);
  const starts = [];
  startWorkers((input) => new Promise(() => starts.push(input)));
  await world.advance(60_000);
  await run(type.submit("new"));
  await world.advance(480_000);
  assert.deepEqual(starts, ["old", "new"]);
  await world.advance(120_000);
  assert.deepEqual(starts, ["old", "new", "old"]);
});
