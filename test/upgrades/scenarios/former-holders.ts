/** State that only 0.14 and later releases write: a replaced task whose cleanup is due, and for which its successor waits. */
import assert from "node:assert/strict";
import { type Scenario, suspend, WAIT } from "./scenario.ts";

const unique = { key: "booking", until: "finished", onConflict: "replace" } as const;

const define = (q, name, events = []) =>
  q.tasks.define(name, async (id, task) => {
    if (id === "new") return void events.push("successor");
    task.onCancel("release", () => void events.push("cleanup"));
    await task.receive("never");
  });

export const formerHolders: Scenario = {
  async write({ q, name }) {
    const type = define(q, name);
    await suspend(type, ["old"], { unique });
    await type.submit("new", { id: "new", unique, priority: 1 });
  },
  async resume({ q, name }) {
    const events = [];
    const type = define(q, name, events);
    assert.equal(await q.kv.count({ prefix: `task/${name}//unique/former/` }), 1);
    await using _worker = type.start({ concurrency: 2 });
    await type.handle("new").result(WAIT);
    assert.deepEqual([events, await q.kv.count({ prefix: `task/${name}//unique/` })], [["cleanup", "successor"], 0]);
  },
};
