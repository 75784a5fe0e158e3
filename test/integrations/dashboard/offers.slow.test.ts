/** The routes tell the pages which actions can succeed. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { refused, saga } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { CHANGED, type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { startBookings } from "./repair-data.ts";

const WAIT = { withinMs: 30_000 };

describe("what the dashboard offers", { concurrency: true }, () => {
  let d: DashboardUnderTest;
  before(async () => {
    d = await startDashboard();
  });
  after(() => d.close());

  test("a failed task lists exactly the repairs that the library accepts, and whether it has cleanups", async () => {
    await using bookings = startBookings(d.q, "booking");
    const calls = {
      retry: (handle) => handle.retry(),
      cancel: (handle) => handle.cancel(),
    };
    for (const input of ["plain", "simple", "audited", "stuck"]) {
      for (const [repair, call] of Object.entries(calls)) {
        const handle = await bookings.failed(`${input}-${repair}`, input);
        if (input === "stuck")
          await handle.cancel().then(() => assert.rejects(handle.result(), { code: "TASK_FAILED" }));
        const { repairs } = await d.call("getTask", { type: "booking", id: handle.id });
        assert.deepEqual((await d.call("listTasks", { id: handle.id })).tasks[0].repairs, repairs);
        assert.equal(repairs.hasCleanups, input !== "plain");
        for (const other of ["keepSteps", "cancelKeepingSteps"] as const)
          assert.equal(repairs.accepted.includes(other), input === "audited");
        assert.equal(await call(handle).catch(() => false), repairs.accepted.includes(repair as never), handle.id);
      }
    }
  });

  test("counted failed tasks are cancelled with their cleanups, and some only with keepSteps", async () => {
    await using bookings = startBookings(d.q, "counted");
    const handles = [await bookings.failed("a"), await bookings.failed("b", "audited")];
    const tasks = (await d.call("findTasks", { type: "counted" })).tasks.map(({ id, state, asOf }) => ({
      id,
      state,
      asOf,
    }));
    for (const [at, keepSteps] of [false, true].entries()) {
      assert.equal(
        (await d.call("changeTasks", { type: "counted", tasks, operation: "cancel", keepSteps })).changed,
        1,
      );
      await assert.rejects(handles[at].result(), { code: "TASK_CANCELLED" });
    }
    assert.deepEqual(bookings.released, ["a", "b"]);
  });

  test("a saga past its pivot offers nothing without its definition", async () => {
    const name = { kind: "saga", type: "order", id: "1" } as const;
    const ship = { run: () => Promise.reject(refused("carrier is down")), retry: { attempts: 1 } };
    const orders = d.q.sagas.define(
      "order",
      saga()
        .step("pay", { run: () => 1 })
        .pivot()
        .step("ship", ship),
    );
    await orders.start(null, { id: "1" });
    const offers = (offer: string, unmatched = false) =>
      eventually(
        offer,
        async () => {
          const { rows } = await d.call("listStuckSagas", { kind: "saga", withOffers: true });
          assert.partialDeepStrictEqual(rows, [{ offer, unmatched }]);
          return { ...name, startedAt: rows[0].startedAt, repairs: rows[0].repairs };
        },
        WAIT,
      );
    const shown = await offers("retry");
    await orders.close();
    await offers("needsDefinition");
    await assert.rejects(d.call("retrySaga", shown), { ...CHANGED, message: /until a process defines it/ });
    await d.q.sagas.type("order").operations.retry("1", { by: "ada", reason: "test" });
    await offers("needsDefinition", true);
  });

  test("a paused key is listed without a backlog, and a run does not change what a schedule has shown", async () => {
    await d.q.tasks.type("sync").setLimits("acme", { pausedUntil: Date.now() + 3_600_000 });
    await d.q.tasks.type("sync").setLimits("limited", { concurrency: 1 });
    assert.deepEqual(
      (await d.call("listTaskKeys", { type: "sync" })).rows.map(({ key }) => key),
      ["acme"],
    );

    await d.q.schedules.put("often", { everyMs: 1_000, task: "tick", overlap: "skip", bounds: { maxRuns: 100 } });
    const [{ digest }] = (await d.call("listSchedules", {})).rows;
    const stop = new AbortController();
    const running = d.q.schedules.run({ signal: stop.signal });
    await eventually("a run", async () => assert.equal(await d.q.tasks.type("tick").count(), 1), WAIT);
    stop.abort();
    await running.catch(() => undefined);
    await d.call("deleteSchedule", { name: "often", digest });
  });

  test("a repeated save or message is a duplicate, and no conflict", async () => {
    const save = { key: "config", revision: 0, value: "ü" };
    for (const duplicate of [false, true]) assert.deepEqual(await d.call("putKey", save), { duplicate });

    const type = d.q.tasks.define("twice", async (_, task) => [await task.receive("m"), await task.receive("m")]);
    await using _worker = type.start();
    const task = { type: "twice", id: (await type.submit(null)).id };
    const waits = (occurrence: number) =>
      eventually(
        "the wait",
        async () => {
          const {
            asOf,
            receives: [{ name, ...wait }],
          } = await d.call("getTask", task);
          assert.equal(wait.occurrence, occurrence);
          return { ...task, asOf, name, wait, value: "1", messageId: `m${occurrence}` };
        },
        WAIT,
      );
    const first = await waits(1);
    await d.call("sendTaskMessage", first);
    const second = await waits(2);
    assert.ok((await d.call("sendTaskMessage", first)).duplicate);
    await d.call("sendTaskMessage", second);
    await type.handle(task.id).result();
    assert.ok((await d.call("sendTaskMessage", first)).duplicate);
  });
});
