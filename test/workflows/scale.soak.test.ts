import assert from "node:assert/strict";
import { test } from "node:test";
import { addClient } from "../jobs/program.ts";
import { setUp } from "./fixture.ts";
import { onWrite } from "./store-faults.ts";

const WIDTH = 2_000;
const DEPTH = 300;

function fanOut(q) {
  const child = q.tasks.define("child", (n) => n);
  const parent = q.tasks.define("parent", (_, { call }) =>
    Promise.all(Array.from({ length: WIDTH }, (_, n) => call("c", child, n))),
  );
  parent.start();
  return { parent, child };
}

test(`a parent gets the results of ${WIDTH} children in order`, async () => {
  const { q, run, assertClean } = setUp();
  const { parent, child } = fanOut(q);
  child.start({ concurrency: 50 });
  assert.deepEqual(await run((await run(parent.submit(null))).result()), [...Array(WIDTH).keys()]);
  assert.equal((await run(child.counts())).done, WIDTH);
  for (const type of ["parent", "child"]) await assertClean(type);
});

test(`cancelling a parent cancels its ${WIDTH} children`, async () => {
  const { world, q, run, assertClean } = setUp();
  const { parent, child } = fanOut(q);
  const task = await run(parent.submit(null));
  await world.advance(2_000);
  assert.equal(await run(task.cancel()), true);
  assert.partialDeepStrictEqual(await run(child.counts()), { waiting: 0, cancelled: WIDTH });
  for (const type of ["parent", "child"]) await assertClean(type);
});

for (const latencyMs of [0.1, 2]) {
  test(`cancelling a chain of ${DEPTH} tasks takes a few writes for each, with a latency of ${latencyMs} ms`, async () => {
    const { world, q, store, run, assertClean } = setUp();
    const worker = addClient(world);
    const chain = worker.q.tasks.define("chain", (n, task) =>
      n === 1 ? task.receive("m") : task.call("c", chain, n - 1),
    );
    chain.start();
    const task = await run(q.tasks.type("chain").submit(DEPTH));
    await world.advance(20_000);
    assert.equal((await run(chain.counts())).waiting, DEPTH);
    let writes = 0;
    for (const each of [store, worker.store]) {
      each.faults.latencyMs = () => latencyMs;
      onWrite(each, () => {
        writes++;
      });
    }
    await run(task.cancel());
    assert.equal((await run(chain.counts())).cancelled, DEPTH);
    await assertClean("chain");
    assert.ok(writes < 8 * DEPTH, `${writes} writes`);
  });
}
