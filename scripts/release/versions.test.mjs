import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { root } from "../package/project.mjs";
import { releaseProblems, versionProblems } from "./versions.mjs";

const CHART = "deploy/helm/quorate/Chart.yaml";
const RELEASE = {
  "package.json": '{ "version": "1.2.0", "repository": { "url": "git+https://github.com/ada/quorate.git" } }',
  "package-lock.json": '{ "version": "1.2.0" }',
  "CHANGELOG.md": "# Changelog\n\n## 1.2.0\n",
  [CHART]: 'version: 1.2.0\nappVersion: "1.2.0"\n',
};

function checkout(t, changes) {
  const directory = mkdtempSync(join(tmpdir(), "quorate-versions-"));
  t.after(() => rmSync(directory, { recursive: true }));
  for (const [path, text] of Object.entries({ ...RELEASE, ...changes })) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }
  return directory;
}

test("the chart and the changelog have the current version, and the changelog has no other", () => {
  assert.deepEqual(versionProblems(root), []);
});

test("a release passes if everything matches its tag", (t) => {
  assert.deepEqual(releaseProblems(checkout(t), "v1.2.0", "ada/quorate"), []);
});

test("the current version may be unreleased, but then cannot be released", (t) => {
  const directory = checkout(t, { "CHANGELOG.md": "## 1.2.0 (unreleased)\n" });
  assert.deepEqual(versionProblems(directory), []);
  assert.match(releaseProblems(directory, "v1.2.0").join(), /remove "\(unreleased\)"/);
});

test("each mismatch is reported", (t) => {
  for (const { expected, changes, tag = "v1.2.0", repository = "ada/quorate" } of [
    { tag: "v1.2.1", expected: /the tag is v1\.2\.1/ },
    { repository: "bob/quorate", expected: /provenance needs .*bob/ },
    { changes: { "package.json": '{ "version": "1.2.0" }' }, expected: /repository\.url .* is missing/ },
    { changes: { "package-lock.json": '{ "version": "1.1.0" }' }, expected: /package-lock\.json is 1\.1\.0/ },
    { changes: { [CHART]: "version: 1.1.0\nappVersion: 1.2.0" }, expected: /the version in .*Chart/ },
    { changes: { [CHART]: "version: 1.2.0\nappVersion: 1.1.0" }, expected: /the appVersion in .*Chart/ },
    { changes: { "CHANGELOG.md": "## 1.1.0\n" }, expected: /CHANGELOG\.md is 1\.1\.0/ },
    { changes: { "CHANGELOG.md": "## 1.2.0\n## 1.1.0\n" }, expected: /"1\.1\.0": move earlier releases/ },
  ]) {
    const problems = releaseProblems(checkout(t, changes), tag, repository);
    assert.equal(problems.length, 1, problems.join("\n"));
    assert.match(problems[0], expected);
  }
});
