/** State that only 0.11 and later releases write: a paused schedule. */
import assert from "node:assert/strict";
import type { Scenario } from "./scenario.ts";

export const pausedSchedule: Scenario = {
  async write({ q, name }) {
    await q.schedules.put(name, { cron: "0 0 29 2 *", task: name });
    await q.schedules.pause(name);
  },
  async resume({ q, name }) {
    const read = async () => (await q.schedules.list()).find((each) => each.name === name);
    const paused = await read();
    assert.deepEqual([typeof paused?.pausedAt, paused?.next], ["number", null]);
    assert.equal(await q.schedules.resume(name), true);
    assert.equal(typeof (await read())?.next, "number");
  },
};
