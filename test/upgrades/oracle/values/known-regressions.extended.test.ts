/** The comparison finds the regressions of 0.12 in values. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { V0_11, V0_12 } from "../../releases.ts";
import { compare, describe, skipReason } from "./compare.ts";

const KNOWN = {
  "an unset field of Mongoose fails the task": /^Mongoose .* a step's result, read \w+: undefined -> fails the task$/m,
  "so does one of Sequelize": /^Sequelize .* a step's result, read \w+: undefined -> fails the task$/m,
  "so does logging a document": /^Mongoose .* an input, log it: \{.* -> fails the task$/m,
  "so does validating one": /^Mongoose .* an input, validate it: true -> fails the task$/m,
  "logging a child's list of errors fails its parent": /a child's error, log it as a field: \{.* -> fails the task$/m,
};

test("it finds that in 0.12", { skip: skipReason([V0_11[0], V0_12[0]]) }, async (t) => {
  const { differences } = await compare(V0_11[0], V0_12[0]);
  const findings = differences.map(describe).join("\n");
  for (const [title, symptom] of Object.entries(KNOWN)) await t.test(title, () => assert.ok(symptom.test(findings)));
});
