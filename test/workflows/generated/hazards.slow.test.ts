/** Runs generated programs with unlisted classes, a lock around steps, or a deploy without a guard and its repair. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { assertRules } from "./assertions.ts";
import { hazardousVariantOf } from "./hazards.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";

process.removeAllListeners("warning");

test("programs keep the rules with each hazard, and reach its refusal or its repair", async () => {
  const histories = await assertRules(
    inMemory(await loadMemoryLibrary()),
    0,
    120,
    "--memory --hazards",
    hazardousVariantOf,
  );
  const reached = histories.flatMap(({ program, isPostponed, failures, holds, executions }) => [
    isPostponed && (program.change?.kind ?? "unlisted"),
    failures.some(({ text }) => text.includes("holds the lock")) && "refused wait",
    failures.some(({ text }) => text.includes("was released after the step")) && "refused step",
    executions.some(
      ({ attempt, time }) => attempt > 1 && holds.some((hold) => hold.time < time && time < hold.end?.time),
    ) &&
      program.hasRate === true &&
      "locked backoff",
  ]);
  assert.deepEqual(
    new Set(reached.filter(Boolean)),
    new Set(["added", "removed", "unlisted", "refused wait", "refused step", "locked backoff"]),
  );
});
