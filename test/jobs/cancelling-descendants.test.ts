/** Which descendants `cancel()`, `cancelAll()` and the dashboard's bulk action cancel, and which they leave. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { changeTasks, findTasks } from "../../src/dashboard/server/routes/task-matches.ts";
import { setUp } from "../workflows/fixture.ts";
import { never } from "../workflows/handler-fixture.ts";

/** Each cancels the parents whose IDs start with "mine", and returns their number. */
const BULK = {
  cancelAll: (q) => q.tasks.type("parent").cancelAll({ prefix: "mine", state: ["waiting", "running"] }),
  "the dashboard": async (q) => {
    const call = { signal: new AbortController().signal, timeoutMs: 60_000 };
    const { tasks } = await findTasks.run({ type: "parent" }, { q, call });
    return (await changeTasks.run({ type: "parent", tasks, prefix: "mine", operation: "cancel" }, { q, call })).changed;
  },
};

/** What a parent does after it has started its children, and what its next run does. */
const ENDS = {
  waits: [(task) => task.receive("never")],
  "is running": [(task) => new Promise((_, reject) => task.signal.addEventListener("abort", reject))],
  "has continued, and waits": [(task) => task.continueWith(null), (task) => task.receive("never")],
  "has continued, and is running without steps": [(task) => task.continueWith(null), never],
  "has continued, and has not run again": [(task, parent) => parent.pause().then(() => task.continueWith(null))],
  "has failed": [() => Promise.reject(new Error("no"))],
  "has succeeded": [() => null],
};

/** Each parent starts a child that finishes, leaving a grandchild, and one that waits. It also submits an independent task. */
async function setUpFamilies(end, ids = ["mine", "other"]) {
  const { world, run, q } = setUp();
  const leaf = q.tasks.type("leaf");
  const families = {};
  const middle = q.tasks.define("middle", async (id, task) => {
    families[id].grandchild = await task.spawn("leaf", leaf, null);
  });
  const [first, next] = ENDS[end];
  const allStarted = Promise.withResolvers<void>();
  const started = new Set();
  const handler = async (id, task) => {
    if (id === null) return await next(task);
    families[id] ??= {};
    families[id].finished = await task.spawn("middle", middle, id);
    families[id].child = await task.spawn("leaf", leaf, null);
    families[id].independent = await leaf.submit(null, { id });
    if (started.add(id).size === ids.length) allStarted.resolve();
    await allStarted.promise;
    return await first(task, parent);
  };
  const parent = q.tasks.define("parent", handler, { attempts: 1 });
  middle.start();
  parent.start({ concurrency: ids.length }).on("failed", () => undefined);
  await run(parent.submitAll(ids.map((id) => ({ id, input: id }))));
  await world.advance(3_000);
  const statesOf = async (id) => {
    await world.advance(1_000);
    const { finished, child, grandchild, independent } = families[id];
    const tasks = [middle.handle(finished.id), ...[child, grandchild, independent].map((each) => leaf.handle(each.id))];
    return (await run(Promise.all(tasks.map((task) => task.status())))).map(({ state }) => state);
  };
  return { run, q, parent, statesOf };
}

const CANCELLED = ["done", "cancelled", "cancelled", "waiting"];
const UNTOUCHED = ["done", "waiting", "waiting", "waiting"];

for (const [name, cancel] of Object.entries(BULK)) {
  for (const end of Object.keys(ENDS)) {
    // The filter of `cancelAll` leaves out failed tasks.
    const ends = end === "has failed" ? name === "the dashboard" : end !== "has succeeded";
    test(`${name} ${ends ? "cancels" : "leaves"} the descendants of a task that ${end}, and changes no others`, async () => {
      const { run, q, statesOf } = await setUpFamilies(end);
      assert.equal(await run(cancel(q)), Number(ends));
      assert.deepEqual([await statesOf("mine"), await statesOf("other")], [ends ? CANCELLED : UNTOUCHED, UNTOUCHED]);
    });
  }

  test(`${name} cancels the descendants of more tasks than it reads at once`, async () => {
    const ids = Array.from({ length: 11 }, (_, n) => `mine${n}`);
    const { run, q, statesOf } = await setUpFamilies("has continued, and waits", ids);
    assert.equal(await run(cancel(q)), ids.length);
    for (const id of ids) assert.deepEqual(await statesOf(id), CANCELLED);
  });
}

for (const [end, options, expected] of [
  ["has continued, and waits", {}, CANCELLED],
  ["has continued, and has not run again", {}, CANCELLED],
  ["has continued, and waits", { allDescendants: false }, UNTOUCHED],
  ["has failed", {}, CANCELLED],
  ["has succeeded", {}, UNTOUCHED],
  ["has succeeded", { allDescendants: true }, CANCELLED],
] as const) {
  const verb = expected === CANCELLED ? "cancels" : "leaves";
  test(`cancel(${JSON.stringify(options)}) ${verb} the descendants of a task that ${end}`, async () => {
    const { run, parent, statesOf } = await setUpFamilies(end);
    await run(parent.handle("mine").cancel(options));
    assert.deepEqual([await statesOf("mine"), await statesOf("other")], [expected, UNTOUCHED]);
  });
}
