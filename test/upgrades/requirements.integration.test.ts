/** A project that could install a release can install the current package, unless the changelog says what it needs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { wholeChangelog } from "./changelog.ts";
import { CURRENT, checkOut, missingHistory, readJson, releases } from "./releases.ts";

interface Manifest {
  readonly version: string;
  readonly engines?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
}

/** Returns the intervals that a range of `>=` and `^` alternatives allows, each without its upper bound. */
function intervalsOf(range: string): (readonly [from: number, below: number])[] {
  const ordinal = (major: number, minor = 0, patch = 0): number => (major * 1e5 + minor) * 1e5 + patch;
  return range.split("||").map((part) => {
    const [, operator, version] = /^(>=|\^(?!0))(\d+(?:\.\d+){0,2})$/.exec(part.trim()) ?? [];
    assert.ok(version !== undefined, `the range "${range}" has a new form: add it to intervalsOf`);
    const [major = 0, minor, patch] = version.split(".").map(Number);
    return [ordinal(major, minor, patch), operator === "^" ? ordinal(major + 1) : Infinity];
  });
}

function isNarrower(range: string, earlier: string): boolean {
  const allowed = intervalsOf(range).sort(([a], [b]) => a - b);
  const coveredUpTo = (start: number): number =>
    allowed.reduce((reached, [from, below]) => (from <= reached ? Math.max(reached, below) : reached), start);
  return intervalsOf(earlier).some(([from, below]) => coveredUpTo(from) < below);
}

/** Returns the requirements that have become stricter, and that no later changelog line names with their first version. */
function unannounced(released: Manifest, current: Manifest, changelog: string): string[] {
  const end = changelog.indexOf(`\n## ${released.version}`);
  assert.notEqual(end, -1, `the changelog has no section for ${released.version}`);
  const entries = changelog
    .slice(0, end)
    .toLowerCase()
    .split(/\n(?! )/);
  const before = { ...released.engines, ...released.peerDependencies };
  const isRequired = (manifest: Manifest, name: string): boolean =>
    name in { ...manifest.engines, ...manifest.peerDependencies } && !manifest.peerDependenciesMeta?.[name]?.optional;
  return Object.entries({ ...current.engines, ...current.peerDependencies })
    .filter(([name, range]) => {
      const isNewlyRequired = isRequired(current, name) && !isRequired(released, name);
      if (!isNewlyRequired && !isNarrower(range, before[name] ?? range)) return false;
      const version = /[\d.]+/.exec(range)?.[0].replace(/(\.0)+$/, "") ?? range;
      return !entries.some((entry) => entry.includes(name) && entry.includes(` ${version}`));
    })
    .map(([name, range]) => `${name} ${range}`);
}

test("a narrower range or a new required peer counts as announced only with its name and version in a later section", () => {
  const released = {
    version: "1.0.0",
    engines: { node: ">=22.12" },
    peerDependencies: { pg: "^8.11.0" },
    peerDependenciesMeta: { pg: { optional: true } },
  };
  const check = (change: Partial<Manifest>, note = ""): string[] =>
    unannounced(released, { ...released, ...change }, `\n## 2.0.0\n- ${note}\n## 1.0.0\n- Needs pg 8.12.`);
  assert.deepEqual(check({ engines: { node: "^22.9 || >=23" }, peerDependencies: { pg: ">=8" } }), []);
  assert.deepEqual(check({ engines: { node: "^22.12 || >=24" } }), ["node ^22.12 || >=24"]);
  assert.deepEqual(check({ peerDependencies: { pg: "^8.12.0" } }, "`pg` is faster."), ["pg ^8.12.0"]);
  assert.deepEqual(check({ peerDependencies: { pg: "^8.12.0" } }, "`pg` must be\n  version 8.12."), []);
  assert.deepEqual(check({ peerDependenciesMeta: {} }), ["pg ^8.11.0"]);
});

for (const release of releases()) {
  test(`the changelog names each peer dependency and engine that is stricter than in ${release}`, {
    skip: missingHistory(release),
  }, () => {
    const released = readJson<Manifest>(checkOut(release, ["package.json"]), "package.json");
    assert.deepEqual(unannounced(released, readJson(CURRENT, "package.json"), wholeChangelog()), []);
  });
}
