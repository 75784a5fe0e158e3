/**
 * The search finds the regressions of 0.12 to 0.14, and shrinks each to its essence. A change to what a seed draws needs
 * new seeds here: search with `QUORATE_VERSIONS` set to the release before it and the release.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { V0_11, V0_12, V0_13, V0_14 } from "../../releases.ts";
import { scenarioOf } from "./features.ts";
import { findingsOf, findUnlisted, report, shrunk } from "./findings.ts";
import { loadPairs, skipReason } from "./search.ts";

const SINCE_0_11 = [V0_11[0], V0_12[0]] as const;
const SINCE_0_12 = [V0_12[0], V0_13[0]] as const;
const SINCE_0_13 = [V0_13[0], V0_14[0]] as const;
const FAILED_PARENT = /^tasks.cancelAll\(\{ labels \}\) during a short wait: cancelled becomes failed/;
const IN_0_12 = [
  ["cancelAll() fails a parent in its short wait", "workflows", 403, FAILED_PARENT],
  ["short waits decide whether cancelAll() fails a parent", "short waits", 403, FAILED_PARENT],
  ["a cleanup is skipped after an unrelated failure", "workflows", 51, /repeated: key 1 succeeds\n.*catch/s],
  [
    "the replacement of a cancelled task is a duplicate",
    "workflows",
    3877,
    /result: duplicate.*cancel\(\); orders.submit/s,
  ],
  ["waiting runs exceed the concurrency", "workflows", 241, /^peak of live runs.*concurrency/s],
  ["more than 16 long workflows replay at every wait", "workflows", 371, /^replays.*copies: (1[7-9]|2\d)/s],
] as const;

const LATE_GROUP = "with a late group: timeLimit\n.*with a late group: settled\n";
const IN_0_13 = [
  [
    "a shared refund is paid again after a repeated step",
    "workflows",
    54,
    /undo: key 1 succeeds\n.*undo: key 1 succeeds, succeeds\n.*"status".*"status"/s,
  ],
  [
    "a late group wins if its parent was busy",
    "workflows",
    85,
    new RegExp(`^no operator.*${LATE_GROUP}.*"render"`, "s"),
  ],
  ["a late group wins if its parent was stopped", "workflows", 293, new RegExp(`^worker.restart.*${LATE_GROUP}`, "s")],
  ["a retry with a limit reads every failed task", "workflows", 229, /^reads of the operator.*perKey.*retryFailed/s],
] as const;

const IN_0_14 = [
  [
    "a replaced task misses its batch",
    "workflows",
    145,
    /^index.replace\(a\)\n.*\n  index of a: 2, 3\n.*\n  index of a: (3|\(none\))\n/,
  ],
] as const;

for (const [release, versions, known] of [
  ["0.12", SINCE_0_11, IN_0_12],
  ["0.13", SINCE_0_12, IN_0_13],
  ["0.14", SINCE_0_13, IN_0_14],
] as const) {
  for (const [title, part, seed, symptom] of known) {
    test(`finds that in ${release} ${title}`, { skip: skipReason(versions) }, async () => {
      const pair = (await loadPairs(versions)).find((each) => each.part === part);
      const scenario = scenarioOf(seed, [pair.older, pair.newer]);
      const finding = (await findUnlisted(pair, scenario, [])) ?? assert.fail("no difference");
      const smallest = await shrunk(pair, finding, []);
      assert.match(report(pair, smallest), symptom);
      assert.ok(JSON.stringify(smallest.plan).length < 700, report(pair, smallest));
    });
  }
}

test("a difference that shows only after a pause is traced to the action that made it", {
  skip: skipReason(SINCE_0_12),
}, async () => {
  const plan = JSON.parse(
    '{"script":[{"kind":"onCancel","label":3,"name":"undo"},{"kind":"try","label":9,"body":[{"kind":"call","label":0,"name":"n0","script":[{"kind":"step","label":1,"name":"n1","fails":"until retry"}]}],"recovery":[]}],"calls":[{"label":2,"after":0,"delayMs":100,"actions":["orders.pause()","orders.cancelAll()","orders.resume()"]}]}',
  );
  const [{ fact }] = await findingsOf((await loadPairs(SINCE_0_12))[0], plan);
  assert.equal(fact, "orders.cancelAll() during a short wait");
});
