import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { describeDifference } from "./diff.ts";

describe("describeDifference", () => {
  it("returns null for equal lists", () => {
    assert.equal(describeDifference([], []), null);
    assert.equal(describeDifference(["a", "b"], ["a", "b"]), null);
  });

  it("shows removed and added lines with two lines of context", () => {
    const recorded = ["a", "b", "c", "d", "e", "f", "g", "h"];
    const actual = ["a", "b", "c", "d", "E", "f", "g", "h"];
    assert.deepEqual(describeDifference(recorded, actual)?.split("\n"), [
      "      ... 2 unchanged",
      "      c",
      "      d",
      "    - e",
      "    + E",
      "      f",
      "      g",
      "      ... 1 unchanged",
    ]);
    assert.equal(describeDifference(["a"], []), "    - a");
    assert.equal(describeDifference([], ["a"]), "    + a");
  });
});
