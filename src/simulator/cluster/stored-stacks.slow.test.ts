// Needs its own process: it changes Error.stackTraceLimit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runSeed } from "./run-seed.ts";

test("a run in which tasks fail does not depend on the frames of their errors", async () => {
  const options = { seed: 10, work: true, members: 2, faults: [], durationMs: 1_200 };
  const withFrames = await runSeed(options);
  const { recipes, work } = withFrames.plan.recipes;
  assert.ok(recipes.includes("tasks") && work.failing > 0, "choose another seed, here and in package-check.mjs");
  Error.stackTraceLimit = 0;
  assert.equal((await runSeed(options)).traceHash, withFrames.traceHash);
});
