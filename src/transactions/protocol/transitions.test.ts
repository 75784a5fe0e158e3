import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { it } from "node:test";
import { transitionTable, twoPhaseTransitions } from "./testing/transitions.ts";

it("two-phase-commit.md contains the current table of timeout and crash transitions", () => {
  const page = readFileSync(new URL("../../../docs/internals/two-phase-commit.md", import.meta.url), "utf8");
  const expected = transitionTable(twoPhaseTransitions);
  assert.ok(page.includes(expected), `put this into docs/internals/two-phase-commit.md:\n${expected}`);
});
