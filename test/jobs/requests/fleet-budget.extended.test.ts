/** Counts requests and watch events in virtual time, for extreme loads and for each way of becoming runnable. */
import { test } from "node:test";
import { assertFleetBudgets } from "./fleet-budget.ts";

// At a low one, the jitter of 100 workers' polls exceeds a task's requests, so the budgets leave polls out.
for (const [producers, perSecond, count, budgets] of [
  [1, 1, 10, { writes: 4.2, scans: 2.3, events: 3.3 }],
  [10, 1, 20, { writes: 4.2, scans: 2.3, events: 3.3 }],
  [1, 500, 300, { requests: 4, events: 3 }],
  [10, 500, 300, { requests: 4, events: 3.2 }],
] as const) {
  test(`${producers} producers of ${perSecond} tasks a second stay within their budgets with 1 to 100 workers`, (t) =>
    assertFleetBudgets(t, [1, 4, 100], { producers, perSecond, count, concurrency: 200 }, budgets));
}

// Eight workers are on duty, and each sees a task's wake-up and its passes. The whole fleet would see about 40 events.
test("busy owners wake only some of the other workers", async (t) => {
  for (const seed of [1, 2, 3])
    await assertFleetBudgets(t, [40], { seed, concurrency: 1, count: 80 }, { requests: 9, events: 16 });
});

test("a delayed task does not wake every worker", (t) =>
  assertFleetBudgets(t, [4, 40], { submit: (fleet) => fleet.submit({ delayMs: 300 }) }, { requests: 12, events: 7 }));

test("a retry does not wake every worker", (t) => {
  const before = ({ attempt }) => (attempt === 1 ? Promise.reject(new Error("injected failure")) : undefined);
  return assertFleetBudgets(t, [4, 40], { before }, { requests: 21, events: 12 });
});

test("a resumption does not make every worker read", (t) => {
  const submit = async (fleet) => {
    const handle = await fleet.submit();
    await fleet.producers[0].sleep(200);
    await handle.send("go");
  };
  return assertFleetBudgets(t, [4, 40], { submit, before: (task) => task.receive("go") }, { requests: 27 });
});
