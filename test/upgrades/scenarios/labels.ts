/** State that only 0.11 and later releases write: the labels of tasks and schedules, and their index. */
import assert from "node:assert/strict";
import { collect, DECADES_MS, type Scenario, suspend, WAIT } from "./scenario.ts";

function types(q, name, isFixed) {
  const child = q.tasks.define(`${name}-child`, (_, task) => task.info().labels);
  const handler = async (input, task) => {
    assert.ok(isFixed || input !== "failed");
    if (input === "suspended") return await task.call("child", child, null, { labels: { role: "child" } });
    return task.info().labels;
  };
  return { child, type: q.tasks.define(name, handler, { attempts: 1, keepMs: DECADES_MS }) };
}

export const labels: Scenario = {
  async write({ q, name }) {
    const { type } = types(q, name, false);
    const options = { labels: { tenant: name } };
    const [done, failed] = await type.submitAll(["done", "failed"].map((id) => ({ id, input: id, ...options })));
    const worker = type.start();
    worker.on("failed", () => undefined);
    await done.result(WAIT);
    await assert.rejects(failed.result(WAIT), { code: "TASK_FAILED" });
    await worker.drain();
    await suspend(type, ["suspended"], options);
    await type.submit("waiting", { id: "waiting", ...options });
    await type.submit("unlabelled", { id: "unlabelled" });
    await q.schedules.put(name, { cron: "0 0 29 2 *", task: `${name}-scheduled`, ...options });
  },
  async resume({ q, name }) {
    const { type, child } = types(q, name, true);
    const labels = { tenant: name };
    const found = (await collect<{ id: string }>(type.list({ labels }))).map(({ id }) => id);
    assert.deepEqual(found.sort(), ["done", "failed", "suspended", "waiting"]);
    assert.equal(await child.count({ labels }), 1);
    assert.deepEqual((await q.schedules.list()).find((each) => each.name === name)?.labels, labels);
    await type.handle("failed").retry();
    await using _worker = type.start();
    await using _childWorker = child.start();
    assert.deepEqual(
      await Promise.all(["done", "failed", "waiting", "suspended"].map((id) => type.handle(id).result(WAIT))),
      [labels, labels, labels, { ...labels, role: "child" }],
    );
    assert.equal(await type.purge({ labels, state: "done" }), 4);
    assert.equal(await q.kv.count({ prefix: `task/${name}//n/label/` }), 0);
  },
};
