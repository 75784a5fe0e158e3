/** Runs generated programs with `defaults: "0.8"`, alone and while deploys switch to and from each older value. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { against, deploysOf, programsWith } from "./defaults.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { violationsOf } from "./rules/index.ts";
import { runSeeds } from "./seeds.ts";

process.removeAllListeners("warning");
const library = inMemory(await loadMemoryLibrary());

for (const [flags, draw] of [
  ["--against 0.7", against("0.7", programsWith("0.8"))],
  ["--against 0.7 --deploys", against("0.7", deploysOf("0.8"))],
  ["--against 0.6 --deploys", against("0.6", deploysOf("0.8"))],
  ["--deploys", deploysOf("0.8")],
] as const) {
  test(`programs keep the rules with --memory --defaults 0.8 ${flags}`, async () => {
    for await (const [seed, history] of runSeeds(library, 0, 75, draw))
      assert.deepEqual(violationsOf(history), [], `--seed ${seed}`);
  });
}
