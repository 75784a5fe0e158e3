/** Checks that `legacy/` is the only folder of `tasks/` that names a release. */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const TASKS = join(import.meta.dirname, "..");

/** A number such as 0.10 in a comment, unless a unit follows, or one after "release" or "version" anywhere. */
const RELEASE = /(\/\/|\/\*|^\s*\*).*(?<![\d.])0\.\d+(?!\d| ?(%|m?s\b|[KMG]i?B\b))|\b(release|version)s? \d+\.\d/i;

test("the pattern finds releases, and no other numbers", () => {
  const releases = [
    "  /** Absent before 0.5. */",
    " * as 0.10 did",
    "f(); // 0.4 keeps it",
    "`of release 0.11 or later`",
  ];
  const others = [
    "const SHARE = 0.9; // of the run",
    "// waits 0.25 s",
    "/** over 10.5 or 0.5 MB */",
    'defaults?: "0.8";',
  ];
  assert.deepEqual(
    [...releases, ...others].filter((line) => RELEASE.test(line)),
    releases,
  );
});

test("only legacy/ names a release", () => {
  const files = globSync("**/*.ts", { cwd: TASKS }).map((file) => file.replaceAll("\\", "/"));
  assert.ok(files.includes("format/transitions.ts"));
  const found = files
    .filter((file) => !file.startsWith("legacy/"))
    .flatMap((file) =>
      readFileSync(join(TASKS, file), "utf8")
        .split("\n")
        .flatMap((line, at) => (RELEASE.test(line) ? [`${file}:${at + 1}`] : [])),
    );
  assert.deepEqual(found, [], "move the code to legacy/, or name the release in legacy/README.md");
});
