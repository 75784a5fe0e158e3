import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { jobsOf } from "./jobs.mjs";
import { findStages } from "./stages.mjs";
import { selectSuite } from "./suites.mjs";
import { skipReason, UNIX_ONLY } from "./unix-only.mjs";

const root = join(import.meta.dirname, "..", "..");
const quick = jobsOf(selectSuite(findStages(root, ["raft"], {}), "quick", root), root);

const USES_UNIX = [
  /["'`]SIG(?!KILL)[A-Z12]+["'`]/,
  /[[(]\s*"(ba)?sh"|"\$[A-Z]+\/|#!\/bin\//,
  /["'`]\/(proc|dev)\//,
  /\b(chmod|symlink|getuid)(Sync)?\(|\.mode & |mkfifo/,
  /support\/(cluster|member-process|server-process)\.ts/,
];
const CHECKS_PLATFORM = /process\.platform [!=]==|!(fs\.)?existsSync\((fullDisk|"\/)/;

test("a quick test that uses a feature of Unix is listed, or checks the platform itself", () => {
  const unlisted = quick.flatMap(({ file, path }) => {
    const source = readFileSync(file, "utf8");
    if (path in UNIX_ONLY || file === import.meta.filename || CHECKS_PLATFORM.test(source)) return [];
    return USES_UNIX.flatMap((pattern) => source.match(pattern)?.[0] ?? []).map((use) => `${path}: ${use}`);
  });
  assert.deepEqual(unlisted, [], `add to scripts/tests/unix-only.mjs: ${unlisted.join(", ")}`);
});

test("each listed file is a quick test, and is skipped only on Windows", () => {
  for (const path of Object.keys(UNIX_ONLY)) {
    assert.ok(
      quick.some((job) => job.path === path),
      `remove ${path} from scripts/tests/unix-only.mjs`,
    );
    assert.match(skipReason(path, "win32"), /^needs Unix for ./);
    assert.equal(skipReason(path, "linux") ?? skipReason(path, "darwin"), undefined);
  }
});
