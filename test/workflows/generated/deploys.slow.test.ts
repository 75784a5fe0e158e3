/** Runs generated programs while deploys switch between workers of the working tree and of the latest release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LATEST, missingHistory } from "../../upgrades/releases.ts";
import { assertRules } from "./assertions.ts";
import { withReleases } from "./memory-cluster.ts";
import { violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";
import { explain } from "./seeds.ts";
import { deployedVariantOf } from "./variants.ts";

process.removeAllListeners("warning");
const skip = missingHistory(LATEST);

test("programs keep the rules beside the latest release, and with the unmarked tasks of 0.10", { skip }, async () => {
  const library = await withReleases();
  const histories = await assertRules(library, 0, 60, "--deploys", deployedVariantOf);
  const replayed = histories.filter(({ faults, results, runs }) => {
    const deployedAt = faults.find(({ kind }) => kind !== "cancel")?.time;
    return results.some(({ time }) => time < deployedAt) && runs.some(({ time }) => time > deployedAt);
  });
  assert.deepEqual(
    new Set(replayed.map(({ program }) => program.deploys)),
    new Set(["release first", "tree first", "upgrade"]),
  );
});

test("an unmarked task that tests a lost part of an error is postponed, which few seeds reach", { skip }, async () => {
  const step = (label, fields = {}) => ({ kind: "step", label, name: `n${label}`, ...fields });
  const body = [step(1, { fails: "always", error: "unlisted" })];
  const script = [
    { kind: "try", label: 0, body, test: "unlisted", recovery: [step(2)], otherwise: [step(3)] },
    { kind: "sleep", label: 4, name: "n4", ms: 1_000 },
  ];
  const library = await withReleases();
  const faults = [{ kind: "drain", atCall: 3, delayMs: 200 }];
  const [history] = await runPrograms(library, [{ script, faults, deploys: "upgrade" }]);
  assert.deepEqual(violationsOf(history), [], explain(history));
  assert.deepEqual([history.executions.map(({ id }) => id), history.waitsForDeploy], [["r0/1#1", "r0/2#1"], true]);
});
