// The quick test files that cannot run on Windows. The runner skips them there, and prints the reason.

/** What each file needs. unix-only.test.mjs looks for files that are missing here. */
export const UNIX_ONLY = {
  "scripts/foreground.test.mjs": "signals",
  "scripts/tests/suites.test.mjs": "paths with forward slashes",
  "scripts/tests/test-run.test.mjs": "signals",
  "src/cli/backup/staging-lock.test.ts": "deleting a lock that is in use",
  "src/cli/dev/layout.test.ts": "the error ENOTDIR",
  "src/cli/run-under-lock/process-group.test.ts": "sh and process groups",
  "src/client/files/node/directory.test.ts": "symbolic links",
  "src/server/member/access/audit.test.ts": "file modes",
  "src/shared/node/directory-lock.test.ts": "signals and socket files",
  "src/shared/node/pem-file.test.ts": "/dev/zero",
  "src/shared/node/pipe/private-pipe.test.ts": "symbolic links, and socket files that stand in for named pipes",
  "src/shared/node/text-reader.test.ts": "/dev/zero",
  "src/shared/node/windows.test.ts": "socket files, which stand in for named pipes",
  "test/services/checks.test.ts": "sh and signals",
  "test/cli/listeners.test.ts": "signals and socket files",
  "test/manual/reserved-prefixes.test.ts": "paths with forward slashes",
  "test/services/templates/renderer.test.ts": "sh",
};

/** Returns why the file at `path`, relative to the checkout, cannot run on this system, or undefined if it can. */
export function skipReason(path, platform = process.platform) {
  return platform === "win32" && Object.hasOwn(UNIX_ONLY, path) ? `needs Unix for ${UNIX_ONLY[path]}` : undefined;
}
