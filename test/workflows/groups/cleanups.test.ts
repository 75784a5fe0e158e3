/** A cancelled parent's cleanup follows the handlers of its running members, and waits for nothing else. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { counts, itemsOf, setUp } from "./fixture.ts";

/** Cancels an import after a second. Returns what has ended, with the seconds since the cancellation. */
async function cancelled(startMembers, { hasCleanup = true, isOwnType = false, hooks } = {}) {
  const events = [];
  let cancelledAt = 0;
  const note = (event) => void events.push([event, Math.round((tools.world.timeline.now - cancelledAt) / 1_000)]);
  const parent = async (input, task, rows, client) => {
    if (typeof input === "number") return;
    if (hasCleanup) task.onCancel("delete", () => note("cleanup"));
    const group = isOwnType ? task.group("rows", client.imports) : rows;
    await group.add("page", () => itemsOf(0, 5, isOwnType ? { delayMs: 600_000 } : {}));
    await group.settled();
  };
  const tools = setUp(parent, { hooks });
  const { run, world, store, row, startParent, submit, countsOf } = tools;
  const insert = async (ms) => {
    await new Promise((resolve) => store.clock.after(ms, resolve));
    note("insert");
  };
  startMembers(row, insert);
  startParent();
  const task = await submit();
  cancelledAt = world.timeline.now;
  await run(task.cancel());
  await world.advance(1_000);
  const early = await countsOf(task);
  await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
  return { events, early };
}

const KINDS = {
  handler: (row, insert) => row.work(() => insert(6_000)),
  step: (row, insert) => row.work((_, task) => task.step("insert", () => insert(6_000))),
  batch: (row, insert) => row.workBatch(() => insert(6_000), { size: 2 }),
};

for (const [kind, start] of Object.entries(KINDS)) {
  test(`the cleanup follows a member's ${kind} that ignores its signal`, async () => {
    const { events } = await cancelled(start);
    assert.deepEqual(
      events.map(([event]) => event),
      ["insert", "cleanup"],
    );
    assert.ok(events[1][1] <= 6, `it began after ${events[1][1]} s`);
  });
}

for (const kind of ["handler", "step"]) {
  test(`under hooks too, the cleanup follows a member's ${kind}, and every hook ends`, async () => {
    const outcomes = [];
    const hook = (call, next) =>
      next().finally(() => outcomes.push(`${call.type} ${call.name ?? "run"} ${call.outcome}`));
    const { events } = await cancelled(KINDS[kind], { hooks: { run: hook, step: hook } });
    assert.deepEqual(
      events.map(([event]) => event),
      ["insert", "cleanup"],
    );
    assert.ok(events[1][1] <= 6, `it began after ${events[1][1]} s`);
    const member = kind === "step" ? ["row run cancelled", "row insert cancelled"] : ["row run cancelled"];
    assert.deepEqual(outcomes.slice(2), [...member, "import onCancel: delete done", "import run done"]);
  });
}

test("it waits 30 s for a member that hangs", async () => {
  const { events } = await cancelled((row) => row.work(() => new Promise(() => undefined)));
  assert.deepEqual(events, [["cleanup", 30]]);
});

test("it does not wait for members that stop, sleep, lack a worker or have the parent's type", async () => {
  const obey = (_, { signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject));
  const results = [
    await cancelled((row) => row.work(obey)),
    await cancelled((row) => row.work((_, task) => task.sleep("long", 600_000))),
    await cancelled(() => undefined),
    await cancelled(() => undefined, { isOwnType: true }),
  ];
  for (const { events } of results) assert.deepEqual(events, [["cleanup", 0]]);
});

test("the members of a parent without cleanups end at once", async () => {
  const { early } = await cancelled(KINDS.handler, { hasCleanup: false });
  assert.deepEqual(early, counts({ cancelled: 5 }));
});
