// Compares the version in package.json with the other files that state it, and with the tag of a release.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";

const CHART = "deploy/helm/quorate/Chart.yaml";

/**
 * Returns a line for each file that disagrees with package.json. This holds at every commit.
 * @param {string} root the checkout
 */
export function versionProblems(root) {
  const { version } = JSON.parse(read(root, "package.json"));
  const chart = parse(read(root, CHART));
  const [newest = "", ...older] = changelogHeadings(root);
  const stated = {
    "the version in package-lock.json": JSON.parse(read(root, "package-lock.json")).version,
    [`the version in ${CHART}`]: chart.version,
    [`the appVersion in ${CHART}`]: chart.appVersion,
    "the first version in CHANGELOG.md": newest.split(" ")[0],
  };
  return [
    ...Object.entries(stated)
      .filter(([, value]) => value !== version)
      .map(([place, value]) => `${place} is ${value}, but package.json has ${version}: make them equal`),
    ...older.map((heading) => `CHANGELOG.md has "${heading}": move earlier releases to changelog/`),
  ];
}

/**
 * Returns a line for each reason not to release the checkout under `tag`.
 * @param {string} [repository] `owner/name` on GitHub, if the release is published from there
 */
export function releaseProblems(root, tag, repository) {
  const manifest = JSON.parse(read(root, "package.json"));
  const problems = versionProblems(root);
  if (tag !== `v${manifest.version}`) {
    problems.push(`the tag is ${tag}, but package.json has ${manifest.version}: use the tag v${manifest.version}`);
  }
  const [newest = ""] = changelogHeadings(root);
  if (/unreleased/i.test(newest)) problems.push(`CHANGELOG.md has "${newest}": remove "(unreleased)"`);
  const url = `git+https://github.com/${repository}.git`;
  if (repository !== undefined && manifest.repository?.url !== url) {
    problems.push(
      `repository.url in package.json is ${manifest.repository?.url ?? "missing"}: provenance needs ${url}`,
    );
  }
  return problems;
}

function changelogHeadings(root) {
  return read(root, "CHANGELOG.md").match(/(?<=^## ).*/gm) ?? [];
}

function read(root, path) {
  return readFileSync(join(root, path), "utf8");
}
