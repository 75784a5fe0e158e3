import assert from "node:assert/strict";
import { it } from "node:test";
import { type Bounds, describeBounds } from "./bounds.ts";
import { explore } from "./explore.ts";

/** Declares one exhaustive test for each of the bounds. */
export function checkExhaustively(all: readonly Bounds[]): void {
  for (const bounds of all) {
    it(`three-phase commit is atomic and needs only a majority: ${describeBounds(bounds)}`, (t) => {
      const { violation, states, outcomes } = explore(bounds);
      if (violation !== null) assert.fail(`${violation.property}: ${violation.message}`);
      assert.deepEqual(outcomes, ["aborted", "committed"]);
      t.diagnostic(`${states} states`);
    });
  }
}
