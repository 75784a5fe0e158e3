/** Compares the tree with the latest release, or the two versions in `QUORATE_VERSIONS`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TREE } from "../../deployments/version.ts";
import { LATEST } from "../../releases.ts";
import { INTENDED, reconcile } from "../differences.ts";
import { compare, describe, skipReason } from "./compare.ts";

const { QUORATE_VERSIONS = `${LATEST}:${TREE}` } = process.env;
const [older, newer] = QUORATE_VERSIONS.split(":");
assert.ok(older && newer, `QUORATE_VERSIONS is "${QUORATE_VERSIONS}": use older:newer, each a commit or "${TREE}"`);

test(`the values of libraries are on ${newer} what they are on ${older}`, {
  skip: skipReason([older, newer]),
}, async () => {
  const { differences, changedOriginals, count } = await compare(older, newer);
  const { unlisted, stale } = reconcile("values", differences, older === LATEST && newer === TREE ? INTENDED : []);
  const findings = [
    ...unlisted.map(describe),
    ...stale.map(({ scenario, fact }) => `no longer occurs: ${scenario}, ${fact}`),
    ...changedOriginals.map((scenario) => `${scenario} has changed the original`),
  ];
  assert.ok(findings.length === 0, `Fix these, or update ../differences.ts:\n${findings.join("\n")}`);
  assert.ok(count > 4_000, `only ${count} uses were compared`);
});
