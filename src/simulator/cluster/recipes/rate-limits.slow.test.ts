import assert from "node:assert/strict";
import { test } from "node:test";
import { drawPlan } from "../plan/draw.ts";
import type { RecipePlan } from "../plan/recipe-plan.ts";
import { runPlan } from "../run-seed.ts";

const SEEDS = Number(process.env["QUORATE_TEST_RATE_SEEDS"] ?? 4);

test("with costs, pauses, timeouts and lost responses, no window admits more than its limit, and the rate returns", async () => {
  const reached = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    const plan = drawPlan(seed, { recipes: true, durationMs: 4_000 });
    const recipes: RecipePlan = { ...(plan.recipes as RecipePlan), recipes: ["rate limiters"], thinkMs: 60 };
    const { failure, coverage } = await runPlan({ ...plan, recipes });
    assert.equal(failure, null, `seed ${seed}: ${failure?.property}: ${failure?.message}`);
    for (const [name, hits] of coverage) if (hits > 0) reached.add(name);
  }
  for (const name of [
    "full window",
    "pause",
    "ordered waiter",
    "shared count",
    "counted without a response",
    "steady load",
  ]) {
    assert.ok(reached.has(`rate limits: ${name}`), `no seed reached: ${name}`);
  }
});
