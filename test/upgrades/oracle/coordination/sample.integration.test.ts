/** The gate's sample of search.search.test.ts, and checks of the application and of the intended differences. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TREE } from "../../deployments/version.ts";
import { covers, INTENDED } from "../differences.ts";
import { skipReason } from "../workflows/search.ts";
import { loadVersion } from "../workflows/version.ts";
import { observe } from "./application.ts";
import { findingsOf, report } from "./compare.ts";
import { scenarioOf } from "./scenario.ts";
import { defineSearch, loadPair } from "./search.ts";

const SEEDS = Array.from({ length: 100 }, (_, index) => index + 1);

defineSearch(SEEDS);

for (const entry of INTENDED.filter(({ part }) => part === "coordination")) {
  test(`coordination still differs at ${entry.fact}, as "${entry.changelog}" says`, {
    skip: skipReason(),
  }, async () => {
    const pair = await loadPair();
    const findings = await findingsOf(pair, JSON.parse(entry.plan ?? assert.fail("the entry needs a plan")));
    assert.ok(
      findings.some((each) => covers(entry, each)),
      `Delete or correct the entry in differences.ts, because its plan gives ${report(pair, findings)}`,
    );
  });
}

// A mistake in the application would fail its calls on both versions, and hide every difference.
test("the application reaches every outcome, and is refused only what its roles forbid", async () => {
  const tree = await loadVersion(TREE);
  const seen: string[] = [];
  for (const scenario of SEEDS.map(scenarioOf)) {
    const isPermitted = scenario.script.every(({ isForbidden }) => !isForbidden);
    for (const [name, value] of (await observe(tree, scenario, 0)).facts) {
      const fact = `${name}: ${value}`;
      assert.doesNotMatch(fact, /Error|INVALID_ARGUMENT|does not end|admits too|beside its holder|undone/);
      if (isPermitted) assert.doesNotMatch(fact, /PERMISSION_DENIED/);
      seen.push(fact);
    }
  }
  const codes = ["TIMEOUT", "ABORTED", "OUTCOME_UNKNOWN", "SESSION_LOST", "RELEASED", "TAKEN", "PERMISSION_DENIED"];
  const outcomes = ["kept", "taken", "admitted", "denied", "keeps its quota", "saves: ok", "done, none", "[a of "];
  assert.deepEqual(
    [...codes, ...outcomes].filter((outcome) => !seen.some((fact) => fact.includes(outcome))),
    [],
  );
});

test("a scenario gives the same facts, durations and counts each time", async () => {
  const tree = await loadVersion(TREE);
  for (const scenario of SEEDS.slice(0, 10).map(scenarioOf)) {
    const [first, second] = [await observe(tree, scenario, 0), await observe(tree, scenario, 0)];
    assert.deepEqual([first.facts, first.measures], [second.facts, second.measures]);
  }
});
