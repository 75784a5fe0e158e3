import assert from "node:assert/strict";
import { test } from "node:test";
import { StepCounters } from "./step-counters.ts";

function setUp() {
  const counters = new StepCounters();
  const fail = (step, ...tasks) => {
    for (const id of tasks) counters.addFailure(step, null, id);
  };
  let items = 0;
  const failItems = (count, ...tasks) => {
    for (let n = 0; n < count; n++) fail(`user${items++}`, ...tasks);
  };
  const read = (metric) =>
    new Map(
      [...counters.samples("signup")]
        .filter(([name]) => name === `quorate.step.${metric}`)
        .map(([, attributes, value]) => [attributes["quorate.step.name"], value]),
    );
  return { counters, fail, failItems, read };
}

test("a step that fails in three tasks is named among items that keep failing in one", () => {
  const { counters, fail, failItems, read } = setUp();
  for (const id of ["a", "b", "c", "d"]) {
    failItems(300, id, id, id);
    fail("charge", id);
  }
  counters.addSuccess("charge");
  const failures = read("failures");
  assert.deepEqual([...failures].slice(19), [
    ["user19", 3],
    ["_OTHER", 3 * 1_180 + 2],
    ["charge", 2],
  ]);
  assert.equal(read("successes").get("charge"), 1);
});

test("the reserve and its candidates are bounded", () => {
  const { fail, failItems, read } = setUp();
  for (const id of ["a", "b", "c"]) {
    failItems(500, id);
    fail("rare", id);
  }
  assert.equal(read("failures").has("rare"), false);
  failItems(100, "a", "b", "c");
  assert.equal(read("failures").size, 41);
});
