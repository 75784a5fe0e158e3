// Runs the released version of each test that has since been edited or deleted, against the working tree.
// test/release/README.md describes the rules.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { inspect } from "node:util";
import { SKIPS } from "../../test/release/skips.ts";
import { runJob } from "../tests/jobs.mjs";
import { Checkout } from "./checkout.mjs";
import { copyOnInternals, link } from "./link.mjs";
import { bridgesOf, REWORDED, SEQUENTIAL, tiersOf } from "./scope.mjs";
import { selectTests } from "./select.mjs";
import { replaceNodes } from "./syntax.mjs";
import { withoutWording } from "./wording.mjs";

const TIMEOUT_MS = 300_000;
const HANG_MS = 3_000;
const EXCEPTIONS = "test/release/exceptions.ts";
const REASONS = ["corrected", "conflict", "unpromised", "flaky"];

/**
 * Selects the tests, and rewrites the releases' checkouts so that they run only those, on the tree.
 * @param {Map<string, string>} directories a disposable checkout of each release, the newest first
 */
export function prepare(directories, root, bridges) {
  const tree = new Checkout(root);
  const releases = new Map(Array.from(directories, ([release, directory]) => [release, new Checkout(directory)]));
  const [newest] = releases.keys();
  const selections = selectTests(releases, tree, bridges);
  const tiers = tiersOf(selections, [...releases.keys()]);
  const onInternals =
    selections.some(({ usesInternals }) => usesInternals) && copyOnInternals(releases.get(newest), tree);
  for (const [release, checkout] of releases) link(checkout, tree, bridgesOf(release, bridges));
  return selections.map(({ release, checkout, path, others, usesInternals }, at) => {
    const directory = usesInternals ? onInternals : checkout.root;
    const replacements = [
      ...(SEQUENTIAL.test(path) ? [] : others.map((node) => [node, ";"])),
      ...(REWORDED.includes(release) ? withoutWording(checkout.module(path)) : []),
    ];
    writeFileSync(join(directory, path), replaceNodes(checkout.text(path), replacements));
    const env = path.startsWith("test/behaviour/") && release !== newest ? { QUORATE_TEST_TARGET: "embedded" } : {};
    // Without an installed package, these are reported as skipped. In CI mode they would not load.
    if (/^test\/(frameworks|platforms)\//.test(path) && process.env.QUORATE_TEST_PACKAGE === undefined) env.CI = "";
    return { release, path, directory, usesInternals, tier: tiers[at], env };
  });
}

/** Returns a line for each exception that gives no reason, or whose file has no test to run in a release that is not `omitted`. */
export function invalidExceptions(files, exceptions, omitted = []) {
  return exceptions.flatMap((exception) => {
    const unused = Object.keys(exception.tests).filter(
      (id) => !omitted.includes(id.split(":")[0]) && !files.some((file) => idOf(file) === id),
    );
    const problems = unused.map((id) => `stale exception: no test of ${id} is selected; remove it from ${EXCEPTIONS}`);
    if (REASONS.filter((kind) => exception[kind]?.trim()).length === 1) return problems;
    return [...problems, `the exception for ${inspect(exception.tests)} needs one of ${REASONS.join(", ")}`];
  });
}

/** Returns a name that `git show` accepts. */
export function idOf({ release, path }) {
  return `${release}:${path}`;
}

/**
 * Runs a prepared file. A failure of the file itself, such as an import that cannot be resolved, has no exception, unless
 * the file tests internals. A skipped test is a problem unless `SKIPS` lists it.
 * @returns {Promise<{ problems: string[], passed: number, skipped: string[] }>}
 */
export async function runFile(prepared, exceptions, signal) {
  const { directory, path, env, usesInternals } = prepared;
  const file = join(directory, path);
  const excepted = exceptions.flatMap(({ tests, ...rest }) =>
    (tests[idOf(prepared)] ?? []).map((title) => ({ title, ...rest })),
  );
  const omitted = [...limitHangs(file, excepted), ...excepted.filter(({ spins }) => spins).map(({ title }) => title)];
  const testSkipPatterns = omitted.length > 0 ? omitted.map((title) => `^${RegExp.escape(title)}$`) : undefined;
  // With this variable, `run()` of node:test would assume a nested call and run nothing.
  delete process.env.NODE_TEST_CONTEXT;
  const events = await runJob(
    { file, stage: { timeout: TIMEOUT_MS, env } },
    { cwd: directory, signal, forceExit: true, testSkipPatterns },
  );
  const dataOf = (wanted) => events.filter(({ type }) => type === wanted).map(({ data }) => data);
  const failed = dataOf("test:fail").filter(({ details }) => details.error.failureType !== "subtestsFailed");
  const ended = dataOf("test:pass").filter(({ name }) => name !== file);
  const skipped = ended.filter(({ skip }) => skip !== undefined);
  const passed = ended.filter(({ skip, details }) => skip === undefined && details.type !== "suite");

  const matches = (title, name) => (title instanceof RegExp ? title.test(name) : title === name);
  const output = [...dataOf("test:stderr"), ...dataOf("test:diagnostic")].map(({ message }) => message.trimEnd());
  const problems = failed
    .filter(({ name }) => (name === file && !usesInternals) || !excepted.some(({ title }) => matches(title, name)))
    .map(({ name, details: { error } }) =>
      name === file
        ? `the file failed: ${error.message}\n${output.join("\n")}`
        : `"${name}" failed: ${inspect(error.cause ?? error)}`,
    );
  for (const { title, flaky } of excepted) {
    const isIn = (results) => results.some(({ name }) => matches(title, name));
    if (omitted.includes(title) || isIn(failed) || (isIn(passed) ? flaky : skipped.length > 0)) continue;
    problems.push(`stale exception: "${title}" does not fail; remove it from ${EXCEPTIONS}`);
  }
  for (const { name, skip } of skipped.filter((test) => !maySkip(path, String(test.skip)))) {
    problems.push(`"${name}" was skipped (${skip}): make it run, or list it in test/release/skips.ts`);
  }
  if (failed.length + ended.length + omitted.length === 0) problems.push("the file ran no test");
  return { problems, passed: passed.length, skipped: skipped.map(({ name, skip }) => `${name}: ${skip}`) };
}

function maySkip(path, message) {
  // As in the working tree's tests, only CI requires every server. The copy must always have the git history.
  if (process.env.CI !== "true" && /^(?!commit ).* is missing: /.test(message)) return true;
  return SKIPS.some((skip) => skip.files.test(path) && skip.message.test(message));
}

/** Gives a short timeout to the tests that are known to hang. Returns the titles of those that a helper defines. */
function limitHangs(file, excepted) {
  const titles = excepted.filter(({ hangs }) => hangs).map(({ title }) => title);
  let text = readFileSync(file, "utf8");
  for (const title of titles) text = text.replace(JSON.stringify(title), `$&, { timeout: ${HANG_MS} }`);
  writeFileSync(file, text);
  return titles.filter((title) => !text.includes(JSON.stringify(title)));
}
