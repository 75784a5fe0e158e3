import assert from "node:assert/strict";
import { test } from "node:test";
import { assertCombinations } from "./assertions.ts";
import { missingPairs } from "./dimensions.ts";

/** Seed 24 draws every dimension, including many tasks and many children. */
const SEEDS = [6, 8, 22, 24];

test("combinations of options, features and calls keep the rules", async (t) => {
  const reached = await assertCombinations(t, SEEDS);
  assert.ok(missingPairs(reached).length < 0.1 * missingPairs([]).length, "most pairs must have an effect");
});
