import assert from "node:assert/strict";
import { test } from "node:test";
import { changedFacts, reproduces, risenCosts } from "./compare.ts";

/** Returns an observation for each character, which is the value of its only fact. */
function timings(values: string, commits = 100) {
  const costs = { commits, "reads of workers": 0, "reads of the operator": 0, replays: 0, "peak of live runs": 1 };
  return values.split("").map((value) => ({ facts: new Map([["fact", value]]), notes: new Map(), costs }));
}

for (const [title, older, newer, hasChanged] of [
  ["another outcome is a change", "aaaaaa", "bbbbbb", true],
  ["a race that only the newer version has is a change", "aaaaaa", "babbab", true],
  ["a race that both versions have is none", "aaaaab", "bbbbbb", false],
  ["an outcome that few timings give is none", "aaaaaa", "baaaab", false],
] as const) {
  test(title, () => assert.equal(changedFacts(timings(older), timings(newer)).length, +hasChanged));
}

test("a further run shows an open race only if it reaches the newer outcome in the same way", () => {
  const run = (values: string) => ({
    ...timings("a")[0],
    facts: new Map(["changed", "steady", "varying"].map((name, index) => [name, values[index]])),
  });
  const older = [run("aaa"), run("aab")];
  const isOpen = (further: string) => reproduces(run(further), run("baa"), older);
  assert.deepEqual(["baa", "bab", "aaa", "bba"].map(isOpen), [true, true, false, false]);
});

test("a cost may rise by half, and fall by any amount", () => {
  const risen = (commits: number, values = "a") => risenCosts(timings("a"), timings(values, commits));
  assert.deepEqual([risen(10), risen(150), risen(200, "b")], [[], [], []]);
  assert.deepEqual(risen(160), [{ name: "commits", older: "100", newer: "160", isCost: true }]);
});
