/** The failed tasks, cleanups, snoozes and unhandled failures that release 0.10 has stored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as core from "../../../src/core.ts";
import { setUp } from "../../workflows/fixture.ts";
import { CLIENTS, importRelease, skip } from "./release.ts";

const CANCELLED = { code: "TASK_CANCELLED" };
const broken = () => Promise.reject(new core.NonRetryableError("broken"));

process.removeAllListeners("warning");

/** Defines one task type on a client of each version. */
async function setUpBoth(handler, options) {
  const { Quorate } = await importRelease();
  const { world, run, q } = setUp();
  const [old, current] = [new Quorate(world.client().store, options), q].map((client) =>
    client.tasks.define("order", handler, { retry: () => 10 }),
  );
  /** Leaves a new task to a worker of the release for a second. */
  const storeWithRelease = async (act = (_task) => null) => {
    const worker = old.start();
    const task = await run(old.submit(null));
    await world.advance(1_000);
    await run(Promise.resolve(act(task)));
    await world.advance(1_000);
    await run(worker.drain());
    return current.handle(task.id);
  };
  return { run, current, storeWithRelease };
}

for (const { title, options } of CLIENTS) {
  const suffix = ` (${title})`;

  test(`a task that failed on the release is cancelled, and cleaned up by a current worker${suffix}`, {
    skip,
  }, async () => {
    let refunds = 0;
    const both = await setUpBoth(async (_, task) => {
      task.onCancel("refund", () => ++refunds);
      await task.step("charge", () => null);
      await task.step("ship", broken);
    }, options);
    const task = await both.storeWithRelease();
    assert.deepEqual([(await both.run(task.status())).state, await both.run(task.cancel())], ["failed", true]);
    both.current.start();
    await assert.rejects(both.run(task.result()), CANCELLED);
    assert.equal(refunds, 1);
  });

  test(`a cleanup that the release left in a backoff finishes${suffix}`, { skip }, async () => {
    const attempts = [];
    const { run, current, storeWithRelease } = await setUpBoth(async (_, task) => {
      task.onCancel("refund", ({ attempt }) => assert.ok(attempts.push(attempt) > 1), { retry: () => 600_000 });
      await task.receive("m");
    }, options);
    const task = await storeWithRelease((handle) => handle.cancel());
    current.start();
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual(attempts, [1, 2]);
  });

  test(`a snooze after which the release ran catch and finally replays, and snoozes again${suffix}`, {
    skip,
  }, async () => {
    const events = [];
    let polls = 0;
    const { run, current, storeWithRelease } = await setUpBoth(async (_, { step, sleep }) => {
      const poll = async () => {
        try {
          await step("poll", () => ++polls < 4 && core.snooze(10_000));
        } catch (error) {
          await step("note", () => events.push("note"));
          throw error;
        } finally {
          await step("close", () => events.push("close"));
        }
      };
      await Promise.all([poll(), step("beside", () => null)]).finally(() => step("join", () => events.push("join")));
      await sleep("replay", 5_000);
    }, options);
    const task = await storeWithRelease();
    assert.deepEqual(events, ["note", "close", "join"]);
    current.start();
    await run(task.result({ timeoutMs: 120_000 }));
    assert.deepEqual([events, polls], [["note", "close", "join"], 4]);
  });

  test(`an unhandled failure that the release has stored fails its task, which a retry finishes${suffix}`, {
    skip,
  }, async () => {
    let mail = broken;
    const { run, current, storeWithRelease } = await setUpBoth(async (_, task) => {
      void task.step("mail", () => mail(), { attempts: 1 });
      await task.sleep("a minute", 60_000);
    }, options);
    const task = await storeWithRelease();
    current.start();
    await assert.rejects(run(task.result()), /broken/);
    mail = () => null;
    await run(task.retry());
    await run(task.result());
  });
}
