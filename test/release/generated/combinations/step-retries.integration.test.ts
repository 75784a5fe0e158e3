/** Combines failing steps with each limit and with pauses, under `defaults: "0.7"` and `"0.8"`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadMemoryLibrary } from "../library.ts";
import { runPlan } from "./run.ts";

process.removeAllListeners("warning");
const library = await loadMemoryLibrary();
const COMMON = [
  "TaskStepOptions.attempts",
  "TaskStepOptions.retry",
  "SubmitOptions.key",
  "TaskType.pause",
  "KeyLimitChanges.pausedUntil",
];

for (const limit of [
  "TypeLimits.rate",
  "TypeLimits.concurrency",
  "KeyLimits.rate",
  "KeyLimits.concurrency",
  "TaskWorkerOptions.sharedLimit",
]) {
  test(`failing steps keep the rules with ${limit}`, async () => {
    const dimensions = [...COMMON, limit];
    for (const [seed, defaults] of [
      [0, "0.7"],
      [1, "0.7"],
      [0, "0.8"],
      [1, "0.8"],
    ] as const) {
      const { findings, reached } = await runPlan(library, { seed, dimensions, defaults });
      assert.deepEqual(findings, [], `--seed ${seed} --defaults ${defaults} --only ${dimensions.join()}`);
      assert.deepEqual(
        dimensions.filter((name) => !reached.has(name)),
        [],
      );
    }
  });
}
