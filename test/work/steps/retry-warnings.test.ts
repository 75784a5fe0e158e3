/** A plain retry warns if it continues past the steps of a `catch` block. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUpHandler } from "./handler-fixture.ts";

/** Fails two orders and retries them. Returns their IDs and the warnings about skipped steps. */
async function retried(body, { staysDown = false, options = {} } = {}) {
  const { start, run, world, warnings, pause } = setUpHandler();
  let isDown = true;
  const handler = async (isNext, task) => {
    if (isNext) return null;
    await task.step("charge", () => 1);
    const ship = () => task.step("ship", () => assert.ok(!isDown), { attempts: 2, retry: () => 2_000 });
    const refund = (error) => task.step("refund", () => 1).then(() => Promise.reject(error));
    return await body({ task, ship, refund, pause });
  };
  const { type, task } = await start(handler, { attempts: 1 });
  const orders = [task, await run(type.submit(null))];
  for (const order of orders) await assert.rejects(run(order.result()), { code: "TASK_FAILED" });
  isDown = staysDown;
  for (const order of orders) await run(order.retry(options));
  await world.advance(5_000);
  return {
    ids: orders.map(({ id }) => id),
    skipped: warnings().filter((text) => text.startsWith("QUORATE_STEP_SKIPPED")),
  };
}

const refunding = ({ ship, refund }) => ship().catch(refund);

for (const [shape, body] of Object.entries({
  returns: refunding,
  waits: (order) => refunding(order).then(() => order.task.receive("delivered")),
  throws: (order) => refunding(order).then(() => assert.fail("a bug")),
  continues: (order) => refunding(order).then(() => order.task.continueWith(true)),
  "had refunded after a join": async ({ task, ship, refund, pause }) => {
    const [{ reason }] = await Promise.allSettled([ship(), task.step("pack", () => pause(3_000))]);
    if (reason) await refund(reason);
  },
})) {
  test(`a warning names the refund of each retried order that ${shape}`, async () => {
    const { ids, skipped } = await retried(body);
    const named = skipped.map((text) => /the task (\S+) has continued without reaching "refund",/.exec(text)?.[1]);
    assert.deepEqual(named, ids);
  });
}

for (const [shape, body, changes] of [
  ["reaches its finally block", ({ task, ship }) => ship().finally(() => task.step("unlock", () => 1))],
  ["backs off and fails again", refunding, { staysDown: true }],
  ["repeats the charge", refunding, { options: { from: "charge" } }],
  [
    "skips only a published value",
    ({ task, ship }) => ship().catch((error) => task.publish("status", "failed").then(() => Promise.reject(error))),
  ],
] as const) {
  test(`a retry that ${shape} reports no skipped step`, async () => {
    assert.deepEqual((await retried(body, changes)).skipped, []);
  });
}
