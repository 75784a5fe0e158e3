/** Fleets whose tasks have keys. */
import assert from "node:assert/strict";
import { Fleet } from "../fleet.ts";

export const FAIR = { fair: true };

/** Checks the cost of a task with `workers` against that with 4, and against `budget`. */
export async function checkCost({ perKey, workers, producers, perSecond, tasks, options = {} }, budget) {
  const costs = [];
  for (const count of [4, workers]) {
    const fleet = new Fleet({ producers, typeOptions: { perKey } });
    fleet.addWorkers(count);
    // Even four workers have handlers to spare.
    const ms = Math.min(200, 4_000 / perSecond);
    const submit = (n) => fleet.submit({ key: `k${n % 50}`, ...options }, ms);
    // In a slow flow, most requests are polls, whose rate must be known as exactly as the total.
    costs.push(await fleet.costPerTask(tasks, perSecond, submit, Math.max(4_000, (1_000 * tasks) / perSecond)));
    assert.equal(fleet.starts.length, tasks);
  }
  const [few, many] = costs;
  const seen = ["requests", "writes", "events"].map(
    (name) => `${name} ${few[name].toFixed(1)}, ${many[name].toFixed(1)}`,
  );
  for (const name of ["requests", "writes", "events"]) {
    assert.ok(many[name] <= Math.min(1.5 * few[name], budget[name]), seen.join("; "));
  }
  return seen.join("; ");
}

/** Starts a fleet, and waits until its reserve is passive. */
export async function settledFleet(perKey, count = 12, options = {}, before?) {
  const fleet = new Fleet({ producers: 1, typeOptions: { perKey } });
  const signals = new Map();
  const marker = "task/job//g/n/k";
  for (const member of fleet.addWorkers(count, options, before)) {
    const watch = member.store.watch.bind(member.store);
    member.store.watch = (request, call) => {
      if (request.key <= marker && marker < request.rangeEnd) signals.set(member, call.signal);
      return watch(request, call);
    };
  }
  await fleet.advance(2_500);
  /** Returns the workers that watch the backlog markers. */
  const watching = () => fleet.workers.filter((member) => signals.get(member)?.aborted === false);
  assert.equal(watching().length, 4);
  return { fleet, watching, type: fleet.producers[0].type };
}

export function assertStarted(fleet: Fleet, count: number, withinMs: number): void {
  const waits = fleet.starts.splice(0).map(({ waitedMs }) => Math.round(waitedMs));
  assert.ok(
    waits.length === count && Math.max(...waits) <= withinMs,
    `${waits.length} started after ${waits.join()} ms`,
  );
}
