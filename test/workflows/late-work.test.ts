import assert from "node:assert/strict";
import { test } from "node:test";
import { setUpHandler } from "./handler-fixture.ts";

/** Leaves a receive that seems to be awaited for ever. */
const loseRace = ({ receive, sleep }) => Promise.race([(async () => await receive("never"))(), sleep("limit", 1_000)]);
const onAbort = (signal) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

for (const ms of [0, 100, 300, 30_000]) {
  test(`${ms} ms of work outside steps after a hidden lost race still finish, also after a later wait`, async () => {
    const { resultOf, pause, warnings, name, assertClean } = setUpHandler();
    let charges = 0;
    const result = await resultOf(async (_, task) => {
      await loseRace(task);
      await pause(ms).then(() => pause(0));
      await task.step("charge", () => ++charges);
      await task.sleep("later", 60_000);
      await pause(ms);
      return [charges, task.attempt];
    });
    assert.deepEqual(result, [1, 1]);
    // Shorter work ends while the run still has its claim, and so is not repeated.
    assert.match(warnings().join(), ms > 200 ? /QUORATE_WORK_OUTSIDE_STEP/ : /^(?!.*QUORATE_WORK_OUTSIDE_STEP)/);
    await assertClean(name);
  });
}

test("an error after such work fails the task", async () => {
  const { resultOf, pause } = setUpHandler();
  const handler = async (_, task) => {
    await loseRace(task);
    await pause(100);
    throw new Error("broken");
  };
  await assert.rejects(resultOf(handler, { attempts: 1 }), /broken/);
});

test("such work finishes even if the suspension aborts it", async () => {
  const { resultOf, pause } = setUpHandler();
  const result = await resultOf(async (_, task) => {
    await loseRace(task);
    return await Promise.race([pause(3_000, "fetched"), onAbort(task.signal)]);
  });
  assert.equal(result, "fetched");
});

test("a request that follows work outside steps is sent, although its reply is already awaited", async () => {
  const { resultOf, pause, q, name } = setUpHandler();
  const result = await resultOf(async (_, { id, receive, step }) => {
    const reply = (async () => await receive("reply"))();
    await pause(100);
    await step("request", () => q.tasks.type(name).handle(id).send("reply", "pong"));
    return await reply;
  });
  assert.equal(result, "pong");
});

test("a handler that only ends with its signal stays suspended", async () => {
  const { world, start, warnings } = setUpHandler();
  let runs = 0;
  await start((_, { receive, signal }) => {
    runs++;
    return Promise.race([receive("never"), onAbort(signal)]);
  });
  await world.advance(60_000);
  assert.equal(runs, 1);
  assert.deepEqual(warnings(), []);
});

test("a handler that ends with its signal after a result is resumed at most once, and does not time out", async () => {
  const { world, run, start } = setUpHandler();
  let runs = 0;
  const handler = (_, { receive, sleep, signal }) => {
    runs++;
    return Promise.race([Promise.all([receive("reply"), sleep("pause", 1_000)]), onAbort(signal)]);
  };
  const { task, worker } = await start(handler, { heartbeatMs: 2_000, attempts: 1 });
  await world.advance(120_000);
  assert.deepEqual([runs, worker.running], [3, []]);
  await run(task.send("reply", 1));
  assert.deepEqual(await run(task.result()), [1, undefined]);
});

test("late work of a cancelled task leaves no keys", async () => {
  const { world, run, start, pause, name, assertClean } = setUpHandler();
  const { task } = await start(async (_, context) => {
    await loseRace(context);
    await pause(5_000);
  });
  await world.advance(3_000);
  await run(task.cancel());
  await world.advance(5_000);
  await assertClean(name);
});

test("work that ends in any event-loop iteration around the suspension is not taken for a reaction to the signal", async () => {
  for (let iterations = 1; iterations <= 3; iterations++) {
    const { resultOf, store, pause } = setUpHandler();
    const result = await resultOf(async (_, { receive }) => {
      const reply = receive("never", { timeoutMs: 86_400_000 });
      await pause(100);
      reply.catch(() => undefined);
      for (let n = 0; n < iterations; n++) await new Promise((resolve) => store.clock.soon(resolve));
      return iterations;
    });
    assert.equal(result, iterations);
  }
});
