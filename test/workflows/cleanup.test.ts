import assert from "node:assert/strict";
import { test } from "node:test";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { killAtWrite } from "./store-faults.ts";

const CANCELLED = { code: "TASK_CANCELLED" };

const booking = (events, wait) => async (_, task) => {
  for (const item of ["hotel", "car"]) {
    let booked = "nothing";
    task.onCancel("release", () => events.push(`release ${booked}`));
    booked = await task.step("book", () => item);
  }
  try {
    await wait(task);
  } finally {
    if (task.signal.aborted) await task.step("late", () => events.push("late step"));
  }
};

for (const stage of ["suspended", "in a step", "outside steps", "backing off"]) {
  test(`cleanup steps run in reverse order for a task that is ${stage}`, async () => {
    const { start, run, world, pause, name, assertClean, warnings } = setUpHandler();
    const events = [];
    const wait = {
      suspended: ({ receive }) => receive("m"),
      "in a step": ({ step }) => step("slow", () => pause(3_000).then(() => assert.deepEqual(events.splice(0), []))),
      "outside steps": () => pause(600_000),
      "backing off": ({ step }) => step("a", () => Promise.reject(new Error("down"))),
    }[stage];
    const { task } = await start(booking(events, wait), {
      attempts: stage === "backing off" ? 2 : 1,
      retry: () => 600_000,
    });
    await world.advance(1_000);
    assert.equal(await run(task.cancel()), true);
    await assert.rejects(run(task.result({ timeoutMs: 10_000 })), CANCELLED);
    await assertClean(name);
    assert.deepEqual([events, warnings()], [["release car", "release hotel"], []]);
  });
}

test("cleanup survives a crash at any write of its worker", async () => {
  for (let at = 0, isKilled = true; isKilled; at++) {
    const { start, run, world, name, assertClean } = setUpHandler();
    const events = [];
    const handler = booking(events, ({ receive }) => receive("m"));
    const { task, type, worker } = await start(handler, { attempts: 1 });
    await world.advance(1_000);
    await run(worker.drain());
    await run(task.cancel());
    const doomed = addClient(world);
    const killed = killAtWrite(doomed, at);
    doomed.q.tasks.type(name, { attempts: 1 }).work(handler);
    isKilled = (await run(Promise.race([killed, task.result().catch(() => null)]))) === "killed";
    type.start();
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual([...new Set(events)], ["release car", "release hotel"]);
    assert.ok(events.length <= 3);
    await assertClean(name);
  }
});

test("a cleanup step backs off without a worker, and its failure fails the task and stops no other", async () => {
  const { start, run, world, warnings } = setUpHandler();
  const events = [];
  const { task, worker } = await start(
    async (_, { onCancel, receive }) => {
      events.push("run");
      onCancel("first", ({ signal }) => events.push(`aborted: ${signal.aborted}`));
      onCancel("second", () => Promise.reject(new Error("down")), { attempts: 2, retry: () => 60_000 });
      await receive("m");
    },
    { steps: { localBackoffMs: 10_000 } },
  );
  await world.advance(1_000);
  await run(task.cancel());
  await world.advance(30_000);
  await run(task.cancel());
  assert.deepEqual(worker.running, []);
  await assert.rejects(run(task.result()), /it was cancelled, but "onCancel: second" failed: Error: down$/);
  assert.deepEqual([events, warnings()], [["run", "run", "run", "aborted: false"], []]);
});

test("a cancellation between two continuations still cleans up", async () => {
  const { start, run, world } = setUpHandler();
  const rounds = [];
  const { task, type } = await start(async (round, { onCancel, step, receive, continueWith }) => {
    onCancel("note", () => rounds.push(round));
    await receive("m");
    await step("pause", () => type.pause());
    await continueWith(1);
  });
  await run(task.send("m", true));
  await world.advance(1_000);
  await run(task.cancel());
  await run(type.resume());
  await assert.rejects(run(task.result()), CANCELLED);
  assert.deepEqual(rounds, [1]);
});

const CHARGES = {
  "returns during the wait": { charge: (pause) => pause(3_000, "ch_1"), refund: "ch_1" },
  "returns at its signal": {
    charge: (_, signal) => new Promise((resolve) => signal.addEventListener("abort", () => resolve("ch_1"))),
    refund: "ch_1",
  },
  "returns a large result": { charge: (pause) => pause(3_000, "ch_1".padEnd(2_000_000)), refund: "ch_1" },
  "is aborted": {
    charge: (_, signal) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason))),
    refund: "nothing",
  },
  "outlasts the wait": { charge: (pause) => pause(40_000, "ch_1"), refund: "nothing" },
};

for (const [form, { charge, refund }] of Object.entries(CHARGES)) {
  for (const recordStart of [true, false]) {
    test(`the cleanup of a cancelled step that ${form} sees ${refund}, with recordStart ${recordStart}`, async () => {
      const { start, run, world, pause, name, assertClean, warnings } = setUpHandler();
      const events = [];
      const { task } = await start(async (_, { step, onCancel }) => {
        let charged = "nothing";
        onCancel("refund", () => events.push(`refund ${charged.trim()}`));
        charged = await step("charge", ({ signal }) => (events.push("charge"), charge(pause, signal)), { recordStart });
        await step("ship", () => events.push("ship"));
      });
      await world.advance(1_000);
      await run(task.cancel());
      await assert.rejects(run(task.result()), CANCELLED);
      await world.advance(60_000);
      assert.deepEqual([events, warnings()], [["charge", `refund ${refund}`], []]);
      await assertClean(name);
    });
  }
}
