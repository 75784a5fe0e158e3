/** What `q.tasks.erase` does with schedules, and with the tasks that are submitted during the call. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { snooze } from "../../../src/core.ts";
import { HOUR, labelled } from "./labels-support.ts";

const labels = { customer: "ann" };

/** An order whose cleanup submits a refund. */
async function withOrder(pay, options = {}) {
  const setup = labelled();
  const refund = setup.start("a-refund", pay, { attempts: 2 });
  const order = setup.start("order", async (_, task) => {
    await task.onCancel("refund", async () => (await refund.submit(null, { id: "r", labels, ...options })).id);
    await task.receive("shipped");
  });
  await setup.run(order.submit(null, { id: "o", key: "ann", labels }));
  await setup.world.advance(5_000);
  return { ...setup, erase: () => setup.run(setup.q.tasks.erase({ labels })) };
}

for (const [obstacle, interrupt] of Object.entries({
  "a failed attempt": () => assert.fail("HTTP 503"),
  "a snooze": () => snooze(10_000),
})) {
  test(`waits for the refund that a cleanup submits, also after ${obstacle}`, async () => {
    let calls = 0;
    const { erase, found } = await withOrder(() => ++calls === 1 && interrupt());
    assert.deepEqual([await erase(), calls, await found(labels)], [2, 2, []]);
  });
}

test("deletes nothing if a refund that another service submits fails, and the next call deletes it", async () => {
  const { world, run, q, start, found } = labelled();
  const refund = start("a-refund", () => assert.fail("HTTP 503"), { attempts: 2 });
  const asked = Promise.withResolvers();
  const answered = asked.promise.then(async () => (await refund.submit(null, { id: "r", labels })).id);
  const order = start("order", async (_, task) => {
    await task.onCancel("refund", () => (asked.resolve(null), answered));
    await task.receive("shipped");
  });
  await run(order.submit(null, { id: "o", labels }));
  await world.advance(5_000);
  const message = /nothing was deleted.*"r" of the type "a-refund", which was submitted during the call, has failed/;
  await assert.rejects(run(q.tasks.erase({ labels })), { code: "FAILED_PRECONDITION", message });
  assert.deepEqual([await found(labels), await run(q.tasks.erase({ labels }))], [["a-refund r", "order o"], 2]);
});

test("cancels a later task that was submitted with a delay", async () => {
  let calls = 0;
  const { erase } = await withOrder(() => ++calls, { delayMs: HOUR });
  assert.deepEqual([await erase(), calls], [2, 0]);
});

test("cancels a later debounced task that two cleanups have submitted", async () => {
  const { world, run, q, start, found } = labelled();
  const digest = start("digest", () => assert.fail("it is not due"));
  const debounce = { key: "ann", windowMs: HOUR };
  const order = start("order", async (_, task) => {
    await task.onCancel("tell", async () => (await digest.submit(null, { debounce, labels })).id);
    await task.receive("shipped");
  });
  await run(order.submitAll([1, 2].map((input) => ({ input, labels }))));
  await world.advance(5_000);
  assert.deepEqual([await run(q.tasks.erase({ labels })), await found(labels)], [3, []]);
});

test("cancels an earlier task of a client whose clock is ahead", async () => {
  const { world, run, q, start } = labelled();
  const ahead = world.client();
  ahead.rate.wallShiftMs = HOUR;
  start("order", (_, task) => task.receive("shipped"));
  await run(new q.constructor(ahead.store).tasks.type("order").submit(null, { labels }));
  assert.equal(await run(q.tasks.erase({ labels })), 1);
});

test("a timeout names the pause that holds a cleanup", async () => {
  const { run, q, erase } = await withOrder(() => {});
  await run(q.tasks.pauseKey("ann"));
  await assert.rejects(erase(), {
    code: "TIMEOUT",
    message: /"o" of the type "order" \(its key is paused: resume it\)/,
  });
  await run(q.tasks.resumeKey("ann"));
  assert.ok((await erase()) > 0);
});

test("refuses before it cancels anything, but only while a schedule with the labels has a next occurrence", async () => {
  const { run, q, erase, found } = await withOrder(() => {});
  const hourly = { everyMs: HOUR, task: "sync" };
  await run(q.schedules.put("other", { ...hourly, labels: { customer: "bob" } }));
  await run(q.schedules.put("plain", hourly));
  await run(q.schedules.put("sync/ann", { ...hourly, labels: { ...labels, plan: "free" } }));
  await assert.rejects(erase(), { code: "FAILED_PRECONDITION", message: /the schedule "sync\/ann" would submit/ });
  assert.deepEqual(await found(labels, { stage: "suspended" }), ["order o"]);
  await run(q.schedules.pause("sync/ann"));
  assert.equal(await erase(), 2);
});
