/** Adds of several groups that have the same name. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../../src/index.ts";
import { setUp } from "./fixture.ts";

const PAGES = { users: 2, orders: 4 };
const ROWS = Object.entries(PAGES).flatMap(([table, pages]) =>
  Array.from({ length: pages }, (_, page) => `${table} ${page}`),
);

async function load(task, { row }, table, onRead, nameOf = (page) => `page ${page}`) {
  const group = task.group(table, row);
  for (let page = 0, added = 1; added > 0; page++) {
    added = await group.add(nameOf(page), async () => {
      await onRead(`${table} ${page}`);
      return page < PAGES[table] ? [{ input: `${table} ${page}` }] : [];
    });
  }
  await group.settled();
}

for (const isParallel of [false, true]) {
  test(`a deploy that swaps two ${isParallel ? "parallel groups continues" : "groups postpones their task"}`, async () => {
    let [tables, stop] = [["users", "orders"], "orders 2"];
    const onRead = (page) => page === stop && new Promise(() => undefined);
    const parent = async (_, task, __, client) => {
      if (isParallel) await Promise.all(tables.map((table) => load(task, client, table, onRead)));
      else for (const table of tables) await load(task, client, table, onRead);
    };
    const { run, world, startParent, startRows, submit, started } = setUp(parent);
    startRows();
    const old = startParent();
    const task = await submit();
    old.process.kill();
    [tables, stop] = [["orders", "users"], ""];
    const { worker } = startParent();
    await world.advance(40_000);
    if (!isParallel) {
      assert.match((await run(task.status())).postponed.message, /"add: page 0" \(occurrence 1\) of the group "users"/);
      await run(worker.drain());
      tables.reverse();
      startParent();
    }
    await run(task.result());
    assert.deepEqual(started.toSorted(), ROWS.toSorted());
  });
}

async function failParallelImport(nameOf) {
  let broken = "users 1";
  const onRead = (page) => {
    if (page === broken) throw new NonRetryableError("it is unreadable");
  };
  const parent = async (_, task, __, client) => {
    const ends = await Promise.allSettled(Object.keys(PAGES).map((table) => load(task, client, table, onRead, nameOf)));
    for (const { status, reason } of ends) if (status === "rejected") throw reason;
  };
  const tools = setUp(parent);
  tools.startParent();
  tools.startRows();
  const task = await tools.submit();
  await assert.rejects(tools.run(task.result()), { code: "TASK_FAILED" });
  broken = "";
  return { ...tools, task };
}

test("a failed import of two parallel groups is retried with keepSteps", async () => {
  const { run, task, started } = await failParallelImport(undefined);
  await assert.rejects(run(task.retry()), { code: "FAILED_PRECONDITION", message: /keepSteps/ });
  await run(task.retry({ keepSteps: true }));
  await run(task.result());
  assert.deepEqual(started.toSorted(), ROWS.toSorted());
});

test("a retry is still refused if the kept adds of one group share a name", async () => {
  const { run, task } = await failParallelImport(() => "page");
  await assert.rejects(run(task.retry({ keepSteps: true })), { code: "FAILED_PRECONDITION", message: /"add: page"/ });
});

test("of two concurrent adds with one name, a replay repeats the one that has no record", async () => {
  let isFirstRun = true;
  const parent = async (_, __, rows) => {
    const read = (input) => (input === 0 && isFirstRun ? new Promise(() => undefined) : [{ input }]);
    await Promise.all([0, 1].map((input) => rows.add("page", () => read(input), { recordStart: false })));
    await rows.settled();
  };
  const { run, startParent, startRows, submit, started } = setUp(parent);
  startRows();
  const old = startParent();
  const task = await submit();
  old.process.kill();
  isFirstRun = false;
  startParent();
  await run(task.result());
  assert.deepEqual(started, [1, 0]);
});
