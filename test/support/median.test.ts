import assert from "node:assert/strict";
import { test } from "node:test";
import { isPrecise, medianInterval } from "../../bench/median.ts";

const ranks = (count: number) => Array.from({ length: count }, (_, at) => count - at);

test("the confidence interval of a median is bounded by the ranks of the two-sided sign test at the 10% level", () => {
  assert.deepEqual(
    [1, 5, 7, 8, 11, 20].map((count) => medianInterval(ranks(count)).join()),
    ["1,1", "1,5", "1,7", "2,7", "3,9", "6,15"],
  );
});

test("isPrecise() requires at least five values, and tolerates one outlier among eight values but not among seven", () => {
  assert.equal(isPrecise([2, 2, 2, 2]), false);
  assert.equal(isPrecise([1.9, 2, 2, 2, 2.1]), true);
  assert.equal(isPrecise([1.9, 2, 2, 2, 2.1, 2, 4]), false);
  assert.equal(isPrecise([1.9, 2, 2, 2, 2.1, 2, 2, 4]), true);
});
