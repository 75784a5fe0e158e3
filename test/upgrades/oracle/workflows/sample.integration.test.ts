/** The gate's sample of search.search.test.ts, and checks of the application and of the intended differences. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TREE } from "../../deployments/version.ts";
import { covers, INTENDED } from "../differences.ts";
import { observeOnce } from "./compare.ts";
import { scenarioOf } from "./features.ts";
import { findingsOf, report } from "./findings.ts";
import { defineSearch, loadPairs, skipReason } from "./search.ts";
import { loadVersion } from "./version.ts";

const SEEDS = Array.from({ length: 70 }, (_, index) => index + 1);

defineSearch(SEEDS);

for (const entry of INTENDED.filter(({ part }) => part === "workflows" || part === "short waits")) {
  test(`${entry.part} still differ at ${entry.fact}, as "${entry.changelog}" says`, {
    skip: skipReason(),
  }, async () => {
    const pair = (await loadPairs()).find(({ part }) => part === entry.part);
    const plan = JSON.parse(entry.plan ?? assert.fail("the entry needs a plan"));
    const findings = await findingsOf(pair, plan, entry.isRace ? 1 : undefined);
    const found = findings.map((each) => report(pair, each)).join("\n") || "no difference";
    assert.ok(
      findings.some((each) => covers(entry, each)),
      `Delete or correct the entry in differences.ts, because its plan gives ${found}`,
    );
  });
}

test("the sample draws every feature, but none that a compared version lacks", () => {
  const drawn = (number: string): string => JSON.stringify(SEEDS.map((seed) => scenarioOf(seed, [{ number }])));
  const since012 = ["status", "timeLimit", "restart", "stall", "perKey", "checkpoint", "join", '"workers"'];
  const since013 = ["follows", "collect", "replace", "erase", "keepCheckpoint", "batchMs"];
  const all = [...since012, ...since013, "refundFails"];
  const featuresIn = (plans: string) => all.filter((word) => plans.includes(word));
  assert.deepEqual(featuresIn(drawn("0.14.0")), all);
  assert.deepEqual(featuresIn(drawn("0.13.0")), [...since012, ...since013]);
  assert.deepEqual(featuresIn(drawn("0.12.0")), since012);
});

// A mistake in the application would fail its tasks on both versions, and hide every difference.
test("the application's tasks reach every end, and few fail for a reason that it has not injected", async () => {
  const tree = await loadVersion(TREE);
  const ends: string[] = [];
  for (const scenario of SEEDS.slice(0, 60).map((seed) => scenarioOf(seed))) {
    if (scenario.concurrency !== undefined) continue;
    const { facts } = await observeOnce(tree, scenario, 0);
    assert.equal(facts.get("scenario"), undefined);
    for (const [name, value] of facts) {
      if (name.startsWith("task ")) ends.push(value);
      else assert.doesNotMatch(value, /Error|INVALID_ARGUMENT|does not return/, name);
    }
  }
  const count = (start: string): number => ends.filter((end) => end.startsWith(start)).length;
  for (const end of ["done", "cancelled", "suspended", "failed injected"]) assert.ok(count(end) > 2, end);
  assert.ok(count("failed by the library") < ends.length / 20);
});
