/** Values with a note of their types: an input, a step, a converted message, a result and a schedule's input. */
import assert from "node:assert/strict";
import { type Scenario, untilSuspended, WAIT } from "./scenario.ts";

export const VALUE = {
  at: new Date(1),
  cents: 2n ** 70n,
  tags: new Map([["a", new Set([Number.NaN])]]),
  file: Buffer.of(1),
};
const doubling = { "~standard": { version: 1, validate: (value) => ({ value: 2 * value }) } } as const;

function workflow(q, name, stepValue) {
  const handler = async (input, task) => {
    const step = await task.step("value", () => stepValue);
    await task.step("response", () => new Response());
    const doubled = await task.receive("number");
    await task.receive("go");
    return { input, step, doubled };
  };
  return q.tasks.define(name, handler, { messages: { number: doubling } });
}

export const typedValues: Scenario = {
  async write({ q, name }) {
    const type = workflow(q, name, VALUE);
    const [open, done] = [await type.submit(VALUE, { id: "open" }), await type.submit(VALUE, { id: "done" })];
    for (const task of [open, done]) await task.send("number", 21);
    await done.send("go");
    const worker = type.start();
    await done.result(WAIT);
    await untilSuspended(open);
    await worker.drain();
    await q.schedules.put(name, { cron: "0 0 29 2 *", task: `${name}-scheduled`, input: VALUE });
  },
  async resume({ q, name, hasLeases }) {
    const type = workflow(q, name, "a completed step ran again");
    await using _worker = type.start();
    await type.handle("open").send("go");
    for (const id of hasLeases ? ["open", "done"] : ["open"]) {
      assert.deepEqual(await type.handle(id).result(WAIT), { input: VALUE, step: VALUE, doubled: 42 });
    }
    assert.deepEqual((await q.schedules.list()).find((each) => each.name === name)?.input, VALUE);
  },
};
