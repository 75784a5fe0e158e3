/**
 * The search finds the regressions of 0.12, and shrinks each to its essence. A change to what a seed draws needs new seeds
 * here: search with `QUORATE_VERSIONS=f562a48c5:d0f04a6f8`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { V0_12, V0_13 } from "../../releases.ts";
import { findingsOf, findUnlisted, report, shrunk } from "./findings.ts";
import { scenarioOf } from "./scenario.ts";
import { loadPairs, skipReason } from "./search.ts";

const VERSIONS = ["f562a48c5", "d0f04a6f8"] as const;
const SINCE_0_12 = [V0_12[0], V0_13[0]] as const;
const FAILED_PARENT = /^tasks.cancelAll\(\{ labels \}\) during a short wait: cancelled becomes failed/;
const KNOWN = [
  ["cancelAll() fails a parent in its short wait", "workflows", 403, FAILED_PARENT],
  ["short waits decide whether cancelAll() fails a parent", "short waits", 403, FAILED_PARENT],
  ["a cleanup is skipped after an unrelated failure", "workflows", 51, /repeated: key 1 succeeds\n.*catch/s],
  [
    "the replacement of a cancelled task is a duplicate",
    "workflows",
    974,
    /result: duplicate.*cancel\(\); orders.submit/s,
  ],
  ["waiting runs exceed the concurrency", "workflows", 241, /^peak of live runs.*concurrency/s],
  ["more than 16 long workflows replay at every wait", "workflows", 371, /^replays.*copies: (1[7-9]|2\d)/s],
] as const;

for (const [title, part, seed, symptom] of KNOWN) {
  test(`finds that in 0.12 ${title}`, { skip: skipReason(VERSIONS) }, async () => {
    const pair = (await loadPairs(VERSIONS)).find((each) => each.part === part);
    const finding = (await findUnlisted(pair, scenarioOf(seed, true), [])) ?? assert.fail("no difference");
    const smallest = await shrunk(pair, finding, []);
    assert.match(report(pair, smallest), symptom);
    assert.ok(JSON.stringify(smallest.plan).length < 700, report(pair, smallest));
  });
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
