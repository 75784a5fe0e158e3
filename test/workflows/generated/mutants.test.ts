/** The search for these faults is outside the gate, so this shows at once when a change has outdated a patch. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { COMBINATION_FAULTS, PROGRAM_FAULTS, patchedFiles } from "./mutants.ts";

test("the patch of each fault applies", () => {
  for (const fault of [...PROGRAM_FAULTS, ...COMBINATION_FAULTS]) assert.doesNotThrow(() => patchedFiles(fault));
});
