// Finds the test files that a change can affect, for `npm test -- --changed`.
import { execFileSync } from "node:child_process";
import { readFileSync, statSync } from "node:fs";
import { dirname, join, relative, resolve, sep } from "node:path";
import { isSlow, suiteOf } from "./suites.mjs";

const CODE = /\.(ts|tsx|mts|mjs|cjs|js)$/;
/** Node removes these statements, so their modules are not loaded. */
const TYPE_IMPORT = /^(?:import|export) type\s(?:\{[^}]*\}|[^;"]*)\s*from "[^"]*";/gm;
/** An import, or another string that may be a path, such as a worker's script or a page that a test reads. */
const QUOTED_PATH = /["'`]([\w./-]*[./][\w-]+)["'`]/g;
/** The command is started as a process, and chooses its entry point at run time. */
const COMMAND = { mention: /"bin", "quorate"|bin\/quorate"/, files: ["bin/quorate", "src/cli/main.ts"] };
/** Tests that list the files they read, by the pattern of those files' paths. */
const READERS = [
  [/\.md$/, "test/manual/documents.test.ts"],
  [/\.md$/, "test/manual/line-length.test.ts"],
  [/\.md$/, "test/manual/snippets.slow.test.ts"],
  [/^src\//, "test/simulation/mutation/mutants.test.ts"],
  [/^src\/.*-codes\.ts$/, "scripts/tables/tables.test.mjs"],
  [/\.test\.\w+$/, "scripts/tests/suites.test.mjs"],
  [/\.test\.\w+$|^README\.md$|^test\/passes\.tsv$/, "scripts/ci/runs.test.mjs"],
];
/** A change to one of these can affect any test. */
const GLOBAL = ["package.json", "package-lock.json"];

/**
 * Returns the paths of the files that differ from a commit, including deleted and untracked ones.
 * @throws if git fails
 */
export function changedFiles(root, commit) {
  const git = (...args) => execFileSync("git", args, { cwd: root, encoding: "utf8", stdio: "pipe" }).split("\0");
  try {
    const tracked = git("diff", "--name-only", "--no-renames", "-z", "--end-of-options", commit, "--");
    return [...tracked, ...git("ls-files", "--others", "--exclude-standard", "-z")].filter(Boolean);
  } catch (error) {
    const problem = `cannot list the changes since "${commit}": ${String(error.stderr ?? error.message).trim()}`;
    throw new Error(`${problem}; run it in a git checkout, and give --since a commit or a branch`, { cause: error });
  }
}

/**
 * Narrows the stages to the files of `suite` that use a changed file, directly or indirectly. A changed test file of
 * another suite is included too, with the default engine and target.
 * @param {import("./stages.mjs").Stage[]} stages
 * @param {readonly string[]} changed paths relative to the checkout
 * @returns {{ stages: import("./stages.mjs").Stage[], unused: string[] }} `unused` are the changed files that none of
 *   the selected tests is known to use
 */
export function selectChanged(stages, suite, changed, root) {
  const pathOf = (file) => relative(root, file).replaceAll(sep, "/");
  const isChanged = new Set(changed.map((path) => join(root, path)));
  const isCandidate = (stage, file) =>
    suiteOf(stage, pathOf(file)) === suite ||
    (suite === "quick" && isSlow(stage, pathOf(file))) ||
    (isChanged.has(file) && Object.keys(stage.env).length === 0);
  const tests = new Set(stages.flatMap((stage) => stage.files.filter((file) => isCandidate(stage, file))));
  const users = usersOfFiles(tests, isChanged, root);

  const affected = new Set();
  const unused = changed.filter((path) => {
    const reached = new Set(GLOBAL.includes(path) ? tests : [join(root, path)]);
    for (const file of reached) for (const user of users.get(file) ?? []) reached.add(user);
    for (const [pattern, reader] of READERS) if (pattern.test(path)) reached.add(join(root, reader));
    for (const file of reached) affected.add(file);
    return reached.isDisjointFrom(tests);
  });
  const narrowed = stages.map((stage) => ({
    ...stage,
    files: stage.files.filter((file) => affected.has(file) && isCandidate(stage, file)),
  }));
  return { stages: narrowed.filter(({ files }) => files.length > 0), unused };
}

/** Maps each file that the tests use to the files that refer to it. */
function usersOfFiles(tests, isChanged, root) {
  const users = new Map();
  const isFile = (file) =>
    users.has(file) || isChanged.has(file) || statSync(file, { throwIfNoEntry: false })?.isFile();
  const found = new Set(tests);
  for (const file of found) {
    if (!CODE.test(file) || statSync(file, { throwIfNoEntry: false }) === undefined) continue;
    const text = readFileSync(file, "utf8").replace(TYPE_IMPORT, "");
    const paths = Array.from(text.matchAll(QUOTED_PATH), ([, path]) => path);
    const loaded = paths.map((path) => resolve(dirname(file), path));
    if (COMMAND.mention.test(text)) loaded.push(...COMMAND.files.map((path) => join(root, path)));
    // Pages and data are also named by their path in the checkout.
    const read = paths.filter((path) => !CODE.test(path)).map((path) => join(root, path));
    for (const used of [...loaded, ...read].filter((path) => path.startsWith(root + sep) && isFile(path))) {
      found.add(used);
      if (!users.has(used)) users.set(used, new Set());
      users.get(used).add(file);
    }
  }
  return users;
}
