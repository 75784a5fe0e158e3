/** Runs simulated workflows on workers that cache every suspended run, under store and client faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runCacheOf } from "../../src/simulator/cluster/plan/draw-steps.ts";
import { runPlan } from "../../src/simulator/cluster/run-seed.ts";
import { planOf } from "./mutation/fault-profiles.ts";

// The scripts cause warnings on purpose.
process.removeAllListeners("warning");

const EVENTS = [
  "run continued from the cache",
  "cached run evicted",
  "cached run cancelled",
  "cached run rewound",
  "cached run taken over",
];

test("cached runs violate no guarantee of durable steps", async (t) => {
  const failures = [];
  const counts = new Map(EVENTS.map((event) => [event, 0]));
  // What a seed reaches changes with the sources, so further seeds run until each event has occurred.
  const lacksEvent = () => counts.values().some((count) => count === 0);
  for (let seed = 1; seed <= 16 || (seed <= 64 && lacksEvent()); seed++) {
    const plan = planOf(seed, "raft", "steps");
    const steps = {
      ...plan.recipes.steps,
      runCache: runCacheOf(seed),
      rewinding: 0.6,
      cancelling: 0.5,
      atOnce: 5,
      featureShare: 0,
    };
    const { failure, coverage } = await runPlan({ ...plan, recipes: { ...plan.recipes, steps } });
    if (failure !== null) failures.push({ seed, ...failure });
    for (const [event, count] of counts) counts.set(event, count + (coverage.get(`steps: ${event}`) ?? 0));
  }
  t.diagnostic([...counts].join("; "));
  assert.deepEqual(failures, []);
  for (const [event, count] of counts) assert.ok(count > 0, `no ${event}`);
});
