/** `settled()` in a race with timers and messages, and beside retries of members. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_LIMITS, limitRunCache } from "../../../src/work/tasks/worker/shared/run-cache.ts";
import { onWrite, puts } from "../store-faults.ts";
import { counts, itemsOf, setUp } from "./fixture.ts";

const LIMIT_MS = 20_000;
const TIMERS = {
  sleep: (task) => task.sleep("limit", LIMIT_MS),
  timeout: (task) => task.receive("never", { timeoutMs: LIMIT_MS }),
};

const racing =
  (timer, before = async (_) => undefined) =>
  async (_, task, rows) => {
    await rows.add("page", () => itemsOf(0, 2));
    await before(task);
    return (await task.race({ late: timer(task), settled: rows.settled(), abort: task.receive("abort") })).winner;
  };

for (const [name, timer] of Object.entries(TIMERS)) {
  test(`a group that has settled without a worker of its parent precedes a ${name}`, async () => {
    const { run, world, startParent, startRows, submit } = setUp(racing(timer));
    const { worker } = startParent();
    const task = await submit();
    await run(worker.drain());
    startRows();
    await world.advance(2 * LIMIT_MS);
    startParent();
    assert.equal(await run(task.result()), "settled");
  });

  for (const [ending, brokenRows] of [
    ["succeeded", []],
    ["failed", [0, 1]],
  ] as const) {
    test(`a group whose members have ${ending} late without a worker of its parent loses to a ${name}`, async () => {
      const { run, world, startParent, startRows, submit, broken } = setUp(racing(timer));
      const { worker } = startParent();
      const task = await submit();
      await run(worker.drain());
      for (const row of brokenRows) broken.add(row);
      await world.advance(2 * LIMIT_MS);
      startRows();
      await world.advance(1_000);
      startParent();
      assert.equal(await run(task.result()), "late");
    });
  }

  test(`a group that a worker has seen settle late loses to a ${name}`, async () => {
    const { run, world, startParent, startRows, submit, imports } = setUp(racing(timer));
    startParent();
    const task = await submit();
    await run(imports.pause());
    await world.advance(2 * LIMIT_MS);
    startRows();
    await world.advance(1_000);
    await run(imports.resume());
    assert.equal(await run(task.result()), "late");
  });
}

for (const [members, delayMs, rowOptions, winner] of [
  ["have all ended in time", LIMIT_MS / 2, {}, "settled"],
  ["have ended in time, except for the first", 2 * LIMIT_MS, {}, "late"],
  ["have ended in time, and expired", LIMIT_MS / 2, { keepMs: 5_000 }, "settled"],
] as const) {
  test(`a parent that is busy until after its limit gets "${winner}" if its members ${members}`, async () => {
    const parent = async (_, task, rows, { store }) => {
      const late = task.sleep("limit", LIMIT_MS);
      // The keys of these members fill more than one page.
      await rows.add("page", () => [{ input: 0, delayMs }, ...itemsOf(1, 40)]);
      await task.step("render", () => new Promise((resolve) => store.clock.after(8 * LIMIT_MS, resolve)));
      return (await task.race({ settled: rows.settled(), late })).winner;
    };
    const parentOptions = { steps: { timeoutMs: 10 * LIMIT_MS } };
    const { run, startParent, startRows, submit } = setUp(parent, { rowOptions, parentOptions });
    startParent();
    startRows();
    assert.equal(await run((await submit()).result()), winner);
  });
}

test("a group that has settled before its race began precedes an overdue sleep", async () => {
  const overdue = (task) => task.sleep("limit", 0);
  const { run, startParent, startRows, submit } = setUp(racing(overdue, (task) => task.sleep("first", 500)));
  startParent();
  startRows();
  assert.equal(await run((await submit()).result()), "settled");
});

for (const [sent, winner] of [
  ["before the members have ended", "abort"],
  ["after the limit", "settled"],
  ["after the report", "settled"],
]) {
  test(`with an undated group and a message ${sent}, the winner is ${winner}`, async () => {
    const { run, world, startParent, startRows, submit, imports } = setUp(racing(TIMERS.sleep));
    const { worker } = startParent();
    const task = await submit();
    await run(worker.drain());
    await run(imports.pause());
    const sendIf = (moment) => sent === moment && run(task.send("abort", true));
    await sendIf("before the members have ended");
    startRows();
    await world.advance(sent === "after the limit" ? 2 * LIMIT_MS : 1_000);
    await sendIf("after the limit");
    startParent();
    await world.advance(1_000);
    await sendIf("after the report");
    await world.advance(2 * LIMIT_MS);
    await run(imports.resume());
    assert.equal(await run(task.result()), winner);
  });
}

test("a message that came first wins, although the limit is over and only an early member is left", async () => {
  const parent = async (_, task, rows) => {
    await rows.add("page", () => [{ input: 0 }, { input: 1, delayMs: LIMIT_MS / 2 }]);
    return (await task.race({ late: TIMERS.sleep(task), settled: rows.settled(), abort: task.receive("abort") }))
      .winner;
  };
  const rowOptions = { keepMsByState: { done: 5_000 } };
  const { run, world, startParent, startRows, submit, broken } = setUp(parent, { rowOptions });
  broken.add(0);
  startRows();
  const { worker } = startParent();
  const task = await submit();
  await run(worker.drain());
  await run(task.send("abort", true));
  await world.advance(4 * LIMIT_MS);
  startParent();
  assert.equal(await run(task.result()), "abort");
});

test("a message that came first wins after a busy time, also beside a sleep that is over at once", async () => {
  const busy = (task) => task.sleep("busy", LIMIT_MS);
  const { run, world, startParent, startRows, submit } = setUp(racing((task) => task.sleep("limit", 0), busy));
  startParent();
  const task = await submit();
  await run(task.send("abort", true));
  await world.advance(1_000);
  startRows();
  assert.equal(await run(task.result()), "abort");
});

test("a cached run reads its group before a timer ends, although no report has come", async () => {
  const { run, connect, startParent, startRows, submit, parentRuns } = setUp(racing(TIMERS.sleep));
  const client = connect();
  limitRunCache(client.store, { ...DEFAULT_LIMITS, minSteps: 1 });
  startParent(client);
  const task = await submit();
  onWrite(client.store, (writes) => (puts(writes, /\/in\/c\//) ? new Promise(() => undefined) : undefined));
  startRows();
  assert.deepEqual([await run(task.result()), parentRuns.count], ["settled", 1]);
});

for (const retryMs of [0, 10_000]) {
  test(`a parent counts the members that were retried after the report, in ${retryMs} ms`, async () => {
    const { run, world, startParent, startRows, submit, broken, imports } = setUp();
    startParent();
    const task = await submit({ size: 4 });
    await run(imports.pause());
    broken.add(1).add(2);
    const { worker } = startRows();
    await world.advance(1_000);
    await run(worker.drain());
    broken.clear();
    assert.equal(await run(task.group("rows").retryFailed()), 2);
    startRows({ ms: retryMs });
    await world.advance(1_000);
    await run(imports.resume());
    assert.deepEqual(await run(task.result()), counts({ done: 4 }));
  });
}

test("the guide's loop continues once the retried members have succeeded", async () => {
  const parent = async (_, task, rows) => {
    await rows.add("page", () => itemsOf(0, 3));
    while ((await rows.settled()).failed > 0) await task.receive("retried");
    return await rows.settled();
  };
  const { run, startParent, startRows, submit, broken } = setUp(parent);
  broken.add(1);
  startParent();
  startRows({ ms: 300 });
  const task = await submit();
  broken.clear();
  assert.equal(await run(task.group("rows").retryFailed()), 1);
  await run(task.send("retried", true));
  assert.deepEqual(await run(task.result()), counts({ done: 3 }));
});
