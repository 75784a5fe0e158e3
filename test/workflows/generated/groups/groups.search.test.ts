/** Many more seeds of `groups.slow.test.ts`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { groupProgramOf } from "./program.ts";
import { runGroupSeeds } from "./run.ts";

test("2,000 generated imports keep the rules", async () => {
  assert.ok((await runGroupSeeds(2_000, groupProgramOf)).size > 0);
});
