/** A batch handler that returns a query's rows gives no task the row of another. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient } from "./program.ts";

const rowsOf = (...ids) => ids.map((id) => ({ id }));

async function outcomesOf(inputs, handler) {
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.type("lookup");
  const handles = await world.runUntil(type.submitAll(inputs.map((input) => ({ input }))));
  type.workBatch(handler, { size: inputs.length, maxWaitMs: 2_000 }).on("failed", () => undefined);
  const outcomeOf = (handle) => handle.result().then(({ id }) => id, String);
  return await world.runUntil(Promise.all(handles.map(outcomeOf)));
}

const KINDS = {
  numbers: [[3, 1, 2], Number],
  objects: [rowsOf("3", "1", "2"), ({ id }) => id],
  "numbers that the database returns as text": [[3, 1, 2], String],
} as const;

for (const [kind, [inputs, idOf]] of Object.entries(KINDS)) {
  test(`rows in another order fail the tasks at once, whose inputs are ${kind}`, async () => {
    let calls = 0;
    const outcomes = await outcomesOf(inputs, (tasks) => {
      calls++;
      return rowsOf(...tasks.map(({ input }) => idOf(input))).reverse();
    });
    for (const outcome of outcomes) assert.match(outcome, /in another order.*complete\(result\)/);
    assert.equal(calls, 1);
  });
}

test("rows in order, rows with other IDs and complete() are accepted", async () => {
  const inputsOf = (tasks) => tasks.map(({ input }) => input);
  assert.deepEqual(await outcomesOf([3, 1, 2], (tasks) => rowsOf(...inputsOf(tasks))), [3, 1, 2]);
  const successors = (tasks) => rowsOf(...inputsOf(tasks).map((id) => id + 1));
  assert.deepEqual(await outcomesOf([3, 1, 2], successors), [4, 2, 3]);
  const pair = (tasks) => {
    const opponents = rowsOf(...inputsOf(tasks)).reverse();
    for (const [at, task] of tasks.entries()) task.complete(opponents[at]);
    return opponents;
  };
  assert.deepEqual(await outcomesOf([1, 2], pair), [2, 1]);
});
