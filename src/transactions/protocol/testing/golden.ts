/**
 * Asserts that `text` equals a golden file, which holds a test's expected output. `QUORATE_GOLDEN=write` regenerates
 * the file.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";

export function assertGolden(name: string, text: string): void {
  const file = new URL(`golden/${name}`, import.meta.url);
  if (process.env.QUORATE_GOLDEN === "write") writeFileSync(file, text);
  assert.equal(
    text,
    readFileSync(file, "utf8"),
    `golden/${name} differs: review the change, then run with QUORATE_GOLDEN=write`,
  );
}
