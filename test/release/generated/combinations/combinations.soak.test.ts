import assert from "node:assert/strict";
import { test } from "node:test";
import { assertCombinations } from "./assertions.ts";
import { missingPairs } from "./dimensions.ts";

const COUNT = 60;

test(`${COUNT} combinations keep the rules, and reach every pair`, async (t) => {
  assert.deepEqual(missingPairs(await assertCombinations(t, [...Array(COUNT).keys()])), []);
});
