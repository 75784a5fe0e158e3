// Registers the check of this repository's releases as tests, one for each released file.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { reserveDirectory } from "../../test/release/cache.ts";
import { EXCEPTIONS } from "../../test/release/exceptions.ts";
import { CURRENT, copyRelease, git, missingHistory, releases } from "../../test/release/releases.ts";
import { idOf, invalidExceptions, prepare, runFile } from "./check.mjs";
import { withFingerprintFile } from "./fingerprint-cache.mjs";
import { BRIDGES, RELEASES_IN_GATE } from "./scope.mjs";

/** Registers the files of a tier, or one of `parts` shares of them. `QUORATE_RELEASED` selects from every tier instead. */
export function releasedTests(tier, part = 1, parts = 1) {
  const skip = releases().map(missingHistory).find(Boolean);
  if (skip) {
    assert.notEqual(process.env.CI, "true", skip);
    test("released tests", { skip });
    return;
  }
  process.env.NODE_COMPILE_CACHE ??= join(CURRENT, "node_modules", ".cache", "compile");
  const pattern = process.env.QUORATE_RELEASED;
  const newestFirst = releases().reverse();
  const omitted = tier === "gate" && !pattern ? newestFirst.splice(RELEASES_IN_GATE) : [];
  const fingerprints = join(CURRENT, "node_modules", ".cache", `fingerprints-since-${newestFirst.at(-1)}.json`);
  const files = withFingerprintFile(fingerprints, () => prepare(copyReleases(newestFirst), CURRENT, BRIDGES));
  const chosen = files.filter((file) =>
    pattern ? new RegExp(pattern).test(`${file.tier} ${idOf(file)}`) : file.tier === tier,
  );
  assert.ok(!pattern || chosen.length > 0, `QUORATE_RELEASED=${pattern} matches no file with an edited test`);

  test("each exception has a reason and a selected file", () =>
    assert.deepEqual(invalidExceptions(files, EXCEPTIONS, omitted), []));
  describe("released tests pass on the working tree", { concurrency: 2, timeout: Number.POSITIVE_INFINITY }, () => {
    for (const file of chosen.filter((_, at) => at % parts === part - 1)) {
      test(idOf(file), async (t) => {
        const { problems, passed, skipped } = await runWithServers(file, t.signal);
        t.diagnostic(`${passed} passed`);
        if (problems.length > 0) throw new Error(problems.join("\n\n"));
        if (skipped.length > 0) t.skip(skipped.join("; "));
      });
    }
  });
}

/** The tests of early releases only name a missing Debian package, so CI installs it and runs the file again. */
async function runWithServers(file, signal) {
  for (const installed = new Set(); ; ) {
    const result = await runFile(file, EXCEPTIONS, signal);
    const packages = /is missing: apt-get install (\w[\w .+-]*)$/m.exec(result.problems.join("\n"))?.[1];
    if (packages === undefined || installed.has(packages) || process.env.QUORATE_TEST_APT !== "1") return result;
    installed.add(packages);
    execFileSync(join(CURRENT, "test/support/install-debian.sh"), packages.split(" "), { stdio: ["ignore", 2, 2] });
  }
}

function copyReleases(newestFirst) {
  const root = reserveDirectory("copies");
  const directories = new Map(newestFirst.map((release) => [release, copyRelease(release, [], join(root, release))]));
  for (const directory of directories.values()) {
    // Otherwise each copy would build etcd again.
    rmSync(join(directory, "tools", "etcd"), { recursive: true, force: true });
    for (const tool of ["tools/node_modules", "tools/etcd"]) symlinkSync(join(CURRENT, tool), join(directory, tool));
    shareHistory(directory);
  }
  return directories;
}

/** Makes a copy a git repository that can read this one's commits, so that its tests can check out earlier releases. */
function shareHistory(directory) {
  const repository = join(directory, ".git");
  for (const folder of ["refs", "objects/info"]) mkdirSync(join(repository, folder), { recursive: true });
  const objects = git("rev-parse", "--path-format=absolute", "--git-path", "objects");
  writeFileSync(join(repository, "objects/info/alternates"), `${objects}\n`);
  writeFileSync(join(repository, "HEAD"), `${git("rev-parse", "HEAD")}\n`);
}
