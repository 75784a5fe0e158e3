/** Reads the changelog: CHANGELOG.md has the current release, and changelog/ has one file for each earlier one. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

const ROOT = join(import.meta.dirname, "../..");

export function currentChangelog(): string {
  return readFileSync(join(ROOT, "CHANGELOG.md"), "utf8");
}

/** Returns all releases, newest first, each under a heading such as `## 0.12.0`. */
export function wholeChangelog(): string {
  const earlier = globSync("changelog/[0-9]*.md", { cwd: ROOT })
    .sort((a, b) => b.localeCompare(a, "en", { numeric: true }))
    .map((file) => `#${readFileSync(join(ROOT, file), "utf8")}`);
  return [currentChangelog(), ...earlier].join("\n");
}
