import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { maximumMatching } from "./bipartite-matching.ts";

function matched(options: readonly (readonly string[])[], right: readonly string[]): (string | null)[] {
  return maximumMatching(options, right, (fitting, one) => fitting.includes(one));
}

describe("maximumMatching", () => {
  it("matches each element with a distinct partner", () => {
    assert.deepEqual(matched([["x"], ["y"]], ["y", "x"]), ["x", "y"]);
  });

  it("moves an element to another of its candidates when a later element needs its partner", () => {
    assert.deepEqual(matched([["x", "y", "z"], ["x"], ["x", "y"]], ["x", "y", "z"]), ["z", "x", "y"]);
  });

  it("leaves an element unmatched if it has no candidates or all of them are needed by others", () => {
    assert.deepEqual(matched([["x"], ["x"], []], ["x", "y"]), ["x", null, null]);
  });
});
