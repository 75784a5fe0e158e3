/** Generated imports with races, parallel adds, deploys, retries and cancellations. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { groupProgramOf } from "./program.ts";
import { runGroupSeeds } from "./run.ts";

test("generated imports keep the rules, and reach each of these situations", async () => {
  const reached = await runGroupSeeds(100, groupProgramOf);
  const expected = [
    "a cancelled group",
    "a postponed swap",
    "a race that abort wins",
    "a race that late wins",
    "a race that settled wins",
    "a retry of parallel groups",
    "cancelled children of members",
    "retried members",
  ];
  assert.deepEqual([...new Set(expected).difference(reached)], []);
});
