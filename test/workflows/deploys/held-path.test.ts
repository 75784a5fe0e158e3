/** A replay starts nothing until it has reached its stored steps, however slowly it gets there. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUpHandler } from "../handler-fixture.ts";

function oneAtATime() {
  let last = Promise.resolve();
  return (job) => {
    const result = last.then(job);
    last = result.catch(() => undefined);
    return result;
  };
}

/** Replaces the worker at `deployAtMs`, and then sends "close". */
async function deploy(body, deployAtMs, thenMs = 100_000) {
  const { start, define, run, world, pause, warnings } = setUpHandler();
  const ran: string[] = [];
  const handlerOn =
    (isFirst, limit = oneAtATime()) =>
    (_, task) => {
      const step = (name, ms = 1) =>
        task.step(name, ({ signal }) =>
          pause(ms).then(() => {
            if (!signal.aborted) ran.push(name);
          }),
        );
      return body({ task, step, pause, limit, isFirst }).then(() => null);
    };
  const { task, worker } = await start(handlerOn(true));
  await world.advance(deployAtMs);
  await run(worker.drain({ timeoutMs: 10 })).catch(({ code }) => assert.equal(code, "TIMEOUT"));
  await run(task.send("close", true));
  define(handlerOn(false)).start();
  await world.advance(thenMs);
  return { status: await run(task.status()), ran: ran.sort().join(), warnings: warnings().join() };
}

const paced = (pause, ms, item) => Promise.all([0, 1, 2].map((at) => pause(ms * at).then(() => item(at))));

for (const [shape, deployAtMs, body] of [
  [
    "an interrupted step before stored ones",
    1_000,
    ({ task, step, pause }) =>
      paced(pause, 100, (at) => step(`s${at}`, at ? 1 : 5_000)).then(() => task.receive("close")),
  ],
  [
    "long pauses",
    45_000,
    ({ task, step, pause }) =>
      paced(pause, 20_000, (at) => step(`s${at}`, at ? 1 : 50_000)).then(() => task.receive("close")),
  ],
  [
    "a wait beside its steps",
    3_000,
    ({ task, step, pause }) => Promise.all([task.receive("close"), paced(pause, 100, (at) => step(`s${at}`, 900))]),
  ],
  [
    "a limiter that is busy only in the replay",
    3_000,
    ({ task, step, pause, limit, isFirst }) => {
      if (!isFirst) void limit(() => pause(3_000));
      return Promise.all([task.receive("close"), ...[0, 1, 2].map((at) => limit(() => step(`s${at}`)))]);
    },
  ],
] as const) {
  test(`a paced handler with ${shape} finishes without a warning`, async () => {
    const { status, ran, warnings } = await deploy(body, deployAtMs);
    assert.deepEqual([status.state, ran, warnings], ["done", "s0,s1,s2", ""]);
  });
}

test("a replay that needs much longer than its first run finishes at the next check", async () => {
  const { status, ran } = await deploy(({ task, step, pause, limit, isFirst }) => {
    if (!isFirst) void limit(() => pause(12_000));
    return Promise.all([task.receive("close"), limit(() => step("a"))]);
  }, 1_000);
  assert.deepEqual([status.state, ran], ["done", "a"]);
});

test("so does one whose new step takes the limiter's slot from a stored one", async () => {
  const { status, ran } = await deploy(
    ({ step, pause, limit }) =>
      paced(pause, 100, async (at) => {
        await limit(() => step(`a${at}`, 1_000));
        await limit(() => step(`b${at}`, 1_000));
      }),
    3_500,
  );
  assert.deepEqual([status.state, ran], ["done", "a0,a1,a2,b0,b1,b2"]);
});

for (const [change, changed] of Object.entries({
  "a renamed step": (step) => step("bill"),
  "an inserted step": (step) => step("check").finally(() => step("charge")),
  "a removed step": () => undefined,
})) {
  test(`after ${change}, the task starts nothing and is postponed`, async () => {
    const body = async ({ task, step, pause, isFirst }) => {
      await pause(100);
      await (isFirst ? step("charge") : changed(step));
      await task.receive("close");
      await step("ship");
    };
    assert.equal((await deploy(body, 1_000, 10_000)).status.postponed.code, "CHANGED_PATH");
    const { status, ran, warnings } = await deploy(body, 1_000);
    assert.match(status.state, /waiting|running/);
    assert.equal(ran, "charge");
    assert.match(warnings, /QUORATE_CHANGED_PATH .*stored step "charge"/);
  });
}
