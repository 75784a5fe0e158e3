/** Checks what a task costs in fleets of different sizes. */
import assert from "node:assert/strict";
import { Fleet } from "../fleet.ts";

/** Asserts the budgets for each fleet size, and that no fleet costs over 1.5 times as much as one of four workers. */
export async function assertFleetBudgets(t, sizes, load, budgets) {
  const { seed, producers = 4, perSecond = 20, count = 40, concurrency = 10, submit, before } = load;
  const costs = new Map();
  for (const size of sizes) {
    const fleet = new Fleet({ seed, producers });
    fleet.addWorkers(size, { concurrency }, before);
    const cost = await fleet.costPerTask(count, perSecond, submit && (() => submit(fleet)));
    costs.set(size, cost);
    t.diagnostic(`${size} workers: ${cost.requests.toFixed(1)} requests and ${cost.events.toFixed(1)} events per task`);
    assert.ok(fleet.starts.length >= count);
    assert.ok(cost.idlePerSecond <= 1.15 * size + 1.5, `${cost.idlePerSecond} idle requests a second`);
    for (const name of Object.keys(budgets)) {
      const limit = Math.min(budgets[name], 1.5 * (costs.get(4)?.[name] ?? Infinity));
      assert.ok(cost[name] <= limit, `${cost[name]} ${name} per task with ${size} workers; the limit is ${limit}`);
    }
  }
}
