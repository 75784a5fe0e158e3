/** The starting seed for randomized tests that should explore new cases whenever the sources change. */
import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const sources = fileURLToPath(new URL("../../src/", import.meta.url));

/**
 * Returns a seed that is a hash of the non-test TypeScript files in src/. Every change to these files gives a new seed,
 * and a failure reproduces as long as they stay the same.
 */
export function seedOfSources(): number {
  const hash = createHash("sha256");
  const files = globSync("**/*.ts", { cwd: sources, exclude: ["**/*.test.ts"] }).toSorted();
  for (const file of files) hash.update(`${file}\n`).update(readFileSync(`${sources}${file}`));
  return hash.digest().readUInt32LE() >>> 1;
}
