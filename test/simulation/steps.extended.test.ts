/** Tests durable steps on simulated clusters, with fixed seeds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SCENARIOS } from "../../src/simulator/cluster/plan/steps-plan.ts";
import { runPlan } from "../../src/simulator/cluster/run-seed.ts";
import { EAGER_START_COUNTER } from "../../src/simulator/cluster/work/eager-starts.ts";
import { planOf } from "./mutation/fault-profiles.ts";
import { assertReached, simulate } from "./simulate.ts";

test("durable steps violate no guarantee in a fixed batch of seeds", () => {
  const report = simulate("--steps", "--seed", "13", "--seeds", "18");
  assertReached(report, [
    "steps: workflow done",
    "steps: workflow cancelled",
    "steps: workflow retried",
    "steps: failure seen",
    "steps: message seen",
    "steps: timeout seen",
    "steps: child result seen",
    "steps: workflow purged",
    "tasks: debounced input replaced",
    "tasks: transaction committed",
    EAGER_START_COUNTER,
    ...SCENARIOS.map((name) => `steps: scenario ${name}`),
  ]);
});

test("durable steps violate no guarantee if workers are paused for longer than their session TTL", async () => {
  for (const seed of [1, 195, 861]) {
    assert.equal((await runPlan(planOf(seed, "raft", "paused workflows"))).failure, null);
  }
});

test("messages of one name are received once and in order", async () => {
  for (const seed of [1, 2, 3, 4]) {
    assert.equal((await runPlan(planOf(seed, "raft", "shared message names"))).failure, null);
  }
});
