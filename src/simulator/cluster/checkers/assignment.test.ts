import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { assign } from "./assignment.ts";

function assigned(options: readonly (readonly string[])[], right: readonly string[]): (string | null)[] {
  return assign(options, right, (fitting, one) => fitting.includes(one));
}

describe("assign", () => {
  it("matches each element with a distinct partner", () => {
    assert.deepEqual(assigned([["x"], ["y"]], ["y", "x"]), ["x", "y"]);
  });

  it("reassigns elements that have an alternative", () => {
    assert.deepEqual(assigned([["x", "y", "z"], ["x"], ["x", "y"]], ["x", "y", "z"]), ["z", "x", "y"]);
  });

  it("leaves an element unmatched if it has no candidates or all of them are needed by others", () => {
    assert.deepEqual(assigned([["x"], ["x"], []], ["x", "y"]), ["x", null, null]);
  });
});
