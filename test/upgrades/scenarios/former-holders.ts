/** State that only 0.14 and later releases write: the former holders of unique keys, and the retry permits of failed tasks. */
import assert from "node:assert/strict";
import { type Scenario, suspend, untilSuspended, WAIT } from "./scenario.ts";

const unique = { key: "booking", until: "finished", onConflict: "replace" } as const;

const define = (q, name, events = []) =>
  q.tasks.define(name, async (id, task) => {
    if (id === "new") return void events.push("successor");
    task.onCancel("release", () => void events.push("cleanup"));
    await task.receive("never");
  });

/** A replaced task whose cleanup is due, and for which its successor waits. */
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

/** A replaced task that has ended before the cleanup of its child, and two failed tasks of which one has been replaced. */
export const endedHolders: Scenario = {
  async write({ q, name }) {
    const child = define(q, `${name}-child`);
    const type = q.tasks.define(
      name,
      (id, task) => (id === "old" ? task.call("child", child, null) : Promise.reject(new Error("down"))),
      { attempts: 1 },
    );
    const [children, parents] = [child.start(), type.start().on("failed", () => undefined)];
    for (const id of ["stale", "failed"]) {
      const task = await type.submit(id, { id, unique: { ...unique, key: id } });
      await assert.rejects(task.result(WAIT), { code: "TASK_FAILED" });
    }
    const old = await type.submit("old", { unique });
    await untilSuspended(old);
    await untilSuspended(child.handle((await old.status()).waitingFor[0].child.id));
    await Promise.all([children.drain(), parents.drain()]);
    await (await type.submit("later", { unique: { ...unique, key: "stale" } })).cancel();
    await type.submit("new", { id: "new", unique });
    await assert.rejects(old.result(WAIT), { code: "TASK_CANCELLED" });
  },
  async resume({ q, name, hasLeases }) {
    if (!hasLeases) return;
    const events = [];
    const type = q.tasks.define(name, (id) => void events.push(id), { attempts: 1 });
    await using _worker = type.start();
    await assert.rejects(type.handle("stale").retry(), /has replaced it/);
    await type.handle("failed").retry();
    await type.handle("failed").result(WAIT);
    await using _children = define(q, `${name}-child`, events).start();
    await type.handle("new").result(WAIT);
    assert.deepEqual(events, ["failed", "cleanup", "new"]);
  },
};
