/** What hooks enclose, and how their `next()` settles. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate, snooze } from "../../../src/core.ts";
import { never, recordingHooks, setUp } from "./fixture.ts";

function setUpRecording(options = {}) {
  const recording = recordingHooks();
  return { ...recording, ...setUp({ ...recording.hooks, ...options }) };
}

/** Enough steps for the cache of runs. */
const manySteps = (task) => Promise.all(Array.from({ length: 40 }, (_, at) => task.step("s", () => at)));

test("hooks describe their run and step", async () => {
  const { start, calls } = setUpRecording();
  const key = await (await start((_, task) => task.step("a", (step) => step.key))).result();
  const run = { type: "job", id: "t1", attempt: 1, labels: { tenant: "acme" }, isCleanup: false, outcome: "done" };
  assert.deepEqual(calls, { run: [run], step: [{ ...run, name: "a", key }] });
});

for (const [cacheRuns, runs] of [
  [false, ["suspended", "suspended", "done"]],
  [true, ["done"]],
] as const) {
  test(`with cacheRuns ${cacheRuns}, no run continues in the context of a hook that has ended`, async () => {
    const { start, outcomes, seen } = setUpRecording({ cacheRuns });
    const views = new Set();
    const { result } = await start(async (_, task) => {
      await manySteps(task);
      for (let round = 0; round < 2; round++) {
        await task.sleep("nap", 5_000);
        views.add(seen()).add(await task.step("after", seen));
      }
    });
    await result();
    assert.deepEqual([[...views], outcomes("run")], [["acme"], runs]);
    assert.equal(outcomes("step").length, 42, "a replay executes no step");
  });
}

test("the hook of a cached run ends within a minute", async () => {
  const { world, start, outcomes } = setUpRecording({ cacheRuns: true });
  await start((_, task) => manySteps(task).then(() => task.receive("never")));
  await world.advance(30_000);
  assert.deepEqual(outcomes("run"), [null]);
  await world.advance(31_000);
  assert.deepEqual(outcomes("run"), ["suspended"]);
});

test("failures, snoozes and continuations have their own outcomes", async () => {
  const { start, calls, outcomes } = setUpRecording();
  const steps = [() => assert.fail("once"), () => snooze(10), () => 1];
  const runs = [() => assert.fail("once"), () => snooze(10), () => "end"];
  const { result } = await start(async (input, task) => {
    if (input === 2) return runs.shift()();
    await task.step("flaky", () => steps.shift()(), { attempts: 3, retry: { baseMs: 10 } });
    return task.continueWith(2);
  });
  assert.equal(await result(), "end");
  assert.deepEqual(
    calls.step.map(({ attempt, outcome }) => `${attempt} ${outcome}`),
    ["1 failed", "2 snoozed", "2 done"],
  );
  const ended = outcomes("run").filter((outcome) => outcome !== "suspended");
  assert.deepEqual(ended, ["continued", "failed", "snoozed", "done"]);
});

test("next() settles although the function hangs", async () => {
  const timed = setUpRecording();
  await assert.rejects(
    (await timed.start((_, task) => task.step("s", never, { timeoutMs: 200 }), { attempts: 1 })).result(),
  );
  assert.deepEqual([timed.outcomes("run"), timed.outcomes("step")], [["failed"], ["failed"]]);
  const limited = setUpRecording();
  await assert.rejects(
    (await limited.start((_, task) => task.step("s", never), { attempts: 1, runMs: 4_000 })).result(),
  );
  assert.deepEqual([limited.outcomes("run"), limited.outcomes("step")], [["failed"], ["interrupted"]]);
});

for (const [name, stop] of Object.entries({
  "a drain's timeout": ({ run }, worker) => run(worker.drain({ timeoutMs: 1_000 })).catch(() => undefined),
  "closing the client": ({ run, q }) => run(q.close()),
  "a lost claim": async ({ world, program }) => {
    program.pause();
    await world.advance(20_000);
    program.resume();
  },
})) {
  test(`${name} interrupts both hooks`, async () => {
    const client = setUpRecording();
    const { worker } = await client.start((_, task) => task.step("s", never));
    await client.world.advance(1_000);
    await stop(client, worker);
    await client.world.advance(1_000);
    assert.deepEqual([client.outcomes("run")[0], client.outcomes("step")[0]], ["interrupted", "interrupted"]);
  });
}

test("the loser of a race is interrupted when its handler returns", async () => {
  const { start, calls, sleep, world } = setUpRecording();
  const { result } = await start((_, task) =>
    task.race({ a: task.step("a", () => sleep(9_000)), b: task.step("b", () => 1) }),
  );
  await result();
  await world.advance(10_000);
  assert.deepEqual(
    calls.step.map(({ name, outcome }) => `${name} ${outcome}`),
    ["a interrupted", "b done"],
  );
});

for (const [hasCleanup, takesMs, outcome] of [
  [true, 5_000, "done"],
  [true, 60_000, "cancelled"],
  [false, 5_000, "cancelled"],
  [false, 60_000, "cancelled"],
] as const) {
  test(`after a cancellation, a step of ${takesMs} ms ${hasCleanup ? "with" : "without"} a cleanup is ${outcome}`, async () => {
    const { world, start, run, sleep, calls, outcomes, seen } = setUpRecording();
    const views = [];
    const { handle, result } = await start(async (_, task) => {
      let charge = null;
      if (hasCleanup) task.onCancel("refund", () => void views.push(charge, seen()));
      charge = await task.step("charge", () => sleep(takesMs).then(() => "c1"));
      await task.receive("never");
    });
    await world.advance(1_000);
    await run(handle.cancel());
    await assert.rejects(result(), { code: "TASK_CANCELLED" });
    await world.advance(31_000);
    assert.equal(outcomes("step")[0], outcome);
    if (!hasCleanup) return assert.deepEqual(outcomes("run"), ["cancelled"]);
    assert.deepEqual(views, [outcome === "done" ? "c1" : null, "acme"]);
    const describe = ({ isCleanup, outcome: each }) => `${isCleanup} ${each}`;
    assert.deepEqual(calls.run.map(describe), ["false cancelled", "true done"]);
    assert.deepEqual([calls.step[1].name, describe(calls.step[1])], ["onCancel: refund", "true done"]);
  });
}

test("a group's add has a hook, but the library's own steps and batch handlers have none", async () => {
  const { q, start, calls, seen } = setUpRecording();
  const [member, child] = [q.tasks.type("member"), q.tasks.type("child")];
  member.workBatch((tasks) => tasks.map(seen), { size: 2 });
  child.work((_, task) => task.receive("go").then(seen));
  const { result } = await start(async (_, task) => {
    const group = task.group("rows", member);
    await group.add("page", () => [{ input: 1 }, { input: 2 }]);
    await group.settled();
    await group.cancel();
    const spawned = await task.spawn("child", child, null);
    await spawned.send("go", true);
    return await spawned.result();
  });
  assert.equal(await result(), "acme");
  assert.deepEqual(
    calls.step.map(({ name }) => name),
    ["add: page"],
  );
  assert.deepEqual(new Set(calls.run.map(({ type }) => type)), new Set(["job", "child"]));
});

test("each client on a store has its own hooks, or none", async () => {
  const seen: string[] = [];
  const hooksOf = (name: string) => ({ run: ({ type }, next) => (seen.push(`${name} ${type}`), next()) });
  const { q, run } = setUp(hooksOf("first"));
  const clients = { a: q, b: new Quorate(q.store, { hooks: hooksOf("second") }), c: new Quorate(q.store) };
  for (const [name, client] of Object.entries(clients)) {
    const type = client.tasks.define(name, () => 1);
    type.start();
    await run(type.run(null));
  }
  assert.deepEqual(seen, ["first a", "second b"]);
});
