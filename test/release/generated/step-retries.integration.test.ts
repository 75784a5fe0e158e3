/** Runs generated programs with `defaults: "0.7"`, under which more backoffs suspend their tasks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { against, deploysOf, programsWith } from "./defaults.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { violationsOf } from "./rules/index.ts";
import { runSeeds } from "./seeds.ts";

process.removeAllListeners("warning");
const library = inMemory(await loadMemoryLibrary());

for (const [flag, programsOf] of [
  ["", programsWith],
  [" --deploys", deploysOf],
] as const) {
  test(`programs keep the rules with --memory --defaults 0.7 --against 0.6${flag}`, async () => {
    for await (const [seed, history] of runSeeds(library, 0, 150, against("0.6", programsOf("0.7"))))
      assert.deepEqual(violationsOf(history), [], `--seed ${seed}`);
  });
}
