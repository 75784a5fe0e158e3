/** Checks `files` in package.json. scripts/package-check.mjs compiles the examples of the installed package. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { posix } from "node:path";
import { test } from "node:test";
import manifest from "../../package.json" with { type: "json" };
import { packedBy } from "../../scripts/package/packed-files.mjs";
import { manual, read, root } from "./page.ts";

const isPacked = packedBy(manifest.files);

/** Returns the paths, from the root, that the pattern's first group finds in the files. */
function referencesIn(files: readonly string[], pattern: RegExp): string[] {
  return files.flatMap((file) =>
    Array.from(read(file).matchAll(pattern), ([, target = ""]) => posix.join(posix.dirname(file), target)),
  );
}

test("every example that a page links to is in the package", () => {
  const linked = referencesIn(manual, /\]\(([^)#\s]+)/g).filter((path) => path.startsWith("examples/"));
  assert.ok(linked.length > 50, `only ${linked.length} links were found`);
  assert.deepEqual(
    linked.filter((path) => !isPacked(path)),
    [],
  );
});

test("every file that a packed example imports is in the package", () => {
  const examples = globSync("examples/**/*.{ts,js}", { cwd: root }).filter(isPacked);
  const imported = referencesIn(examples, /\b(?:from |import\(?\s*)"(\.[^"]+)"/g);
  assert.ok(imported.length > 50, `only ${imported.length} imports were found`);
  assert.deepEqual(
    imported.filter((path) => !isPacked(path)),
    [],
  );
});
