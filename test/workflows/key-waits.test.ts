/** Tasks that keep their key's slot while they wait for its pause or its rate. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";

const DAY = 86_400_000;

/** Task "a" fails once, and its retry is denied. The urgent task "b" waits behind it. */
async function setUp({ perKey = {}, isPaused = true, pauseMs = DAY, ...options } = {}) {
  const client = setUpHandler();
  const { run, world, store, q } = client;
  const seen = { calls: "" };
  const handler = (_, task) => {
    task.onCancel("undo", () => void (seen.calls += "-"));
    return task.step("call", () => {
      seen.calls += task.id;
      if (seen.calls === "a") throw new Error("429");
    });
  };
  const limits = { concurrency: 1, ...perKey };
  const typeOptions = { retry: () => 2_000, perKey: limits, ...options };
  const type = client.define(handler, typeOptions);
  // A client's clock starts when it is added.
  const hosts = [addClient(world), addClient(world)];
  const deploy = () => {
    const host = hosts.pop();
    return { ...host, worker: host.q.tasks.define(client.name, handler, typeOptions).start() };
  };
  const first = deploy();
  const task = await run(type.submit(null, { id: "a", key: "k" }));
  await world.advance(200);
  if (isPaused) await run(type.setLimits("k", { pausedUntil: store.clock.wallClock() + pauseMs }));
  await run(type.submit(null, { id: "b", key: "k", priority: 0 }));
  await world.advance(4_000);
  const revision = async () => (await run(q.kv.put("probe", ""))).revision;
  const resume = () => run(type.setLimits("k", { pausedUntil: null, rate: { limit: 9, windowMs: 1_000 } }));
  return { ...client, type, first, task, seen, revision, resume, deploy };
}

for (const options of [
  {},
  { perKey: { fair: true } },
  { deadlineMs: 50_000 },
  { perKey: { holdWhileWaiting: true } },
  { perKey: { rate: { limit: 1, windowMs: DAY } }, isPaused: false },
]) {
  test(`a retry that waits for its key writes little, then starts first and at once: ${JSON.stringify(options)}`, async () => {
    const { world, seen, revision, resume } = await setUp(options);
    const before = await revision();
    await world.advance(32_000);
    const commits = (await revision()) - before;
    assert.ok(commits <= 10, `${commits} commits`);
    assert.equal(seen.calls, "a");
    await resume();
    await world.advance(1_000);
    assert.equal(seen.calls, "aab");
  });
}

for (const perKey of [{}, { holdWhileWaiting: true }]) {
  for (const stop of ["drain", "close"]) {
    test(`after ${stop}(), another worker starts the retry when the pause ends: ${JSON.stringify(perKey)}`, async () => {
      const { world, run, seen, first, deploy, resume } = await setUp({ perKey });
      await run(stop === "drain" ? first.worker.drain() : first.q.close());
      deploy();
      await world.advance(3_000);
      assert.equal(seen.calls, "a");
      await resume();
      await world.advance(1_000);
      assert.equal(seen.calls, "aab");
    });
  }
}

for (const [pauseMs, withinMs] of [
  [DAY, 6_000],
  [8_000, 6_000],
]) {
  test(`after its worker has crashed, a retry that was paused for ${pauseMs} ms starts within ${withinMs} ms`, async () => {
    const { world, seen, first, deploy, resume } = await setUp({ pauseMs });
    first.process.kill();
    deploy();
    if (pauseMs === DAY) await resume();
    await world.advance(withinMs);
    assert.equal(seen.calls, "aab");
  });
}

test("a paused key writes nothing for minutes, and its task then returns once", async () => {
  const { world, revision } = await setUp({ perKey: { holdWhileWaiting: true } });
  // The worker writes its activity after a minute.
  await world.advance(70_000);
  const before = await revision();
  await world.advance(320_000);
  assert.equal(await revision(), before + 1);
  await world.advance(300_000);
  const commits = (await revision()) - before - 2;
  assert.ok(commits > 0 && commits <= 4, `${commits} commits`);
});

test("after its worker has crashed, a task with a new priority starts at the end of a shortened pause", async () => {
  const { world, run, store, type, seen, task, first, deploy } = await setUp();
  first.process.kill();
  deploy();
  await run(task.reschedule({ priority: 1 }));
  await run(type.setLimits("k", { pausedUntil: store.clock.wallClock() + 20_000 }));
  await world.advance(19_000);
  assert.equal(seen.calls, "a");
  await world.advance(3_000);
  assert.equal(seen.calls, "aab");
});

test("the end of a pause leaves a backoff alone, also that of a task that has waited for its key", async () => {
  const { world, run, q } = setUpHandler();
  let attempts = 0;
  const type = q.tasks.type("hook", { retry: () => 20_000, perKey: { concurrency: 1, holdWhileWaiting: true } });
  type.work(() => assert.fail(`attempt ${++attempts}`)).on("failed", () => {});
  await run(type.submit(null, { key: "k" }));
  await world.advance(1_000);
  await run(type.setLimits("k", { pausedUntil: q.store.clock.wallClock() + DAY }));
  await world.advance(25_000);
  for (const _ of [1, 2]) {
    await run(type.setLimits("k", { pausedUntil: null }));
    await world.advance(2_000);
    assert.equal(attempts, 2);
  }
});

test("the end of a pause leaves an operator's delay alone", async () => {
  const { world, run, seen, task, resume } = await setUp();
  assert.equal(await run(task.reschedule({ delayMs: 10_000 })), true);
  await resume();
  await world.advance(9_000);
  assert.equal(seen.calls, "a");
  await world.advance(2_000);
  assert.equal(seen.calls, "aab");
});

test("the cleanup of a cancelled task waits for its key in the same way", async () => {
  const { world, run, seen, task, revision, resume } = await setUp();
  await run(task.cancel());
  const before = await revision();
  await world.advance(10_000);
  const commits = (await revision()) - before;
  assert.ok(commits <= 10, `${commits} commits`);
  await resume();
  await world.advance(1_000);
  assert.equal(seen.calls, "a-b");
});
