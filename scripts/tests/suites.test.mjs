import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { test } from "node:test";
import { engineNames } from "../../src/server/consensus/engine-names.ts";
import { findStages } from "./stages.mjs";
import { isSlow, SUITES, selectSuite, suiteOf } from "./suites.mjs";

const root = join(import.meta.dirname, "..", "..");
const stages = findStages(root, engineNames, {});
const suites = Object.fromEntries(Object.keys(SUITES).map((name) => [name, selectSuite(stages, name, root)]));
const source = (path) => readFileSync(join(root, path), "utf8");
const jobsOf = (chosen, base = root) =>
  chosen.flatMap((stage) => stage.files.map((file) => ({ stage, path: relative(base, file) })));

function list(...args) {
  const env = { ...process.env, QUORATE_TEST_ENGINE: undefined, QUORATE_TEST_TARGET: undefined };
  return spawnSync(process.execPath, [join(root, "scripts/test.mjs"), "--list", ...args], { env, encoding: "utf8" });
}

test("each combination of file, engine, target and seed is in exactly one suite", () => {
  const mutantGroups = Array.from(
    source("test/simulation/mutation/catalogue.ts").matchAll(/mutants\/(.*)\.ts"/g),
    ([, name]) => name,
  );
  const expected = globSync("{src,scripts,test}/**/*.test.*", { cwd: root }).flatMap((path) => {
    if (path.endsWith("detection.search.test.ts")) return mutantGroups.map((group) => `${path} ${group}`);
    const variants = ["default"];
    if (/^test.\w+.(behaviour|chaos)\b|^test.etcd.interop\b/.test(path)) variants.push(...engineNames.slice(1));
    if (/^test.backends.behaviour\b/.test(path))
      variants.push("embedded", "etcd", "etcd-current", "postgres", "pgbouncer");
    if (/^test.etcd.conformance\b/.test(path) && /^import .*\bETCD\b/m.test(source(path))) variants.push("3.7");
    if (/^import .*"fast-check"/m.test(source(path))) variants.push("sources");
    if (path.startsWith("test") && /^import .*(MYSQL|KINDS.*\/accounts)/m.test(source(path))) variants.push("9");
    return variants.map((variant) => `${path} ${variant}`);
  });
  const actual = jobsOf(Object.values(suites).flat()).map(
    ({ path, stage: { env } }) =>
      `${path} ${env.QUORATE_TEST_ENGINE ?? env.QUORATE_TEST_TARGET ?? env.QUORATE_PROPERTY_SEED ?? env.QUORATE_TEST_MUTANTS ?? env.QUORATE_TEST_MYSQL ?? env.QUORATE_TEST_ETCD ?? "default"}`,
  );
  assert.ok(expected.length > 0);
  assert.deepEqual(actual.toSorted(), expected.toSorted());
});

test("a new file without a suffix is in the quick suite", (t) => {
  const checkout = mkdtempSync(join(tmpdir(), "quorate-suites-"));
  t.after(() => rmSync(checkout, { recursive: true }));
  const paths = ["src", "scripts", "test"].flatMap((top) => [join(top, "a.test.ts"), join(top, "new", "b.test.mjs")]);
  for (const path of paths) {
    mkdirSync(dirname(join(checkout, path)), { recursive: true });
    writeFileSync(join(checkout, path), "");
  }
  const quick = selectSuite(findStages(checkout, engineNames, {}), "quick", checkout);
  assert.deepEqual(new Set(jobsOf(quick, checkout).map(({ path }) => path)), new Set(paths));
});

test("a suffix selects the suite, unless a stage repeats the file in a later one", () => {
  for (const [name, file, suite, slow = false] of [
    ["unit", "a.slow.test.ts", "integration", true],
    ["scripts", "a.integration.test.mjs", "integration"],
    ["jobs", "a.extended.test.ts", "integration"],
    ["integrations", "a.browser.test.ts", "integration"],
    ["behaviour-embedded", "a.integration.test.ts", "integration"],
    ["behaviour-postgres", "a.test.ts", "integration"],
    ["backends", "a.soak.test.ts", "soak"],
    ["simulation", "a.search.test.ts", "soak"],
    ["interop-zab", "a.slow.test.ts", "soak"],
    ["backends", "a.test.ts", "quick"],
    ["unit", "slow-disk.test.ts", "quick"],
    ["unit", "too-slow.test.ts", "quick"],
  ]) {
    const [stage, path] = [stages.find((it) => it.name === name), `folder/${file}`];
    assert.deepEqual([suiteOf(stage, path), isSlow(stage, path)], [suite, slow], `${name}: ${file}`);
  }
});

test("the table in test/README.md lists every folder of test/", () => {
  const listed = Array.from(source("test/README.md").matchAll(/^\| `([\w-]+)\/` \| \S/gm), ([, name]) => name);
  const folders = new Set(globSync("*/*", { cwd: join(root, "test") }).map((path) => dirname(path)));
  assert.deepEqual(new Set(listed), folders);
});

test("no test in the quick suite requires an external program", () => {
  const external =
    /target:\s"etcd|\bmissing\([A-Z{]|\bmissing(Target|History)\([^)]|(?<!node)\/(certificates|(mariadb|postgres)-server)\.ts"/;
  for (const { stage, path } of jobsOf(suites.quick)) {
    const needsMore = external.test(source(path)) || stage.env.QUORATE_TEST_TARGET?.startsWith("etcd");
    assert.ok(!needsMore, `${stage.name}: ${path} needs more than npm: name it *.integration.test.ts`);
  }
});

test("no test in the quick or integration suite uses a seed that changes with the source code", () => {
  for (const { stage, path } of jobsOf([...suites.quick, ...suites.integration])) {
    assert.ok(!/seedOfSources\(/.test(source(path)) && stage.env.QUORATE_PROPERTY_SEED === undefined, path);
  }
});

test("selecting tests by stage name or path also finds tests outside the quick suite", () => {
  const path = join("test", "server", "chaos", "kill.extended.test.ts");
  assert.equal(list(path).stdout, `chaos: ${path}\nchaos-paxos: ${path}\nchaos-zab: ${path}\n`);
  assert.ok(list("--suite=integration", "chaos-zab").stdout.includes(`chaos-zab: ${path}\n`));
});

test("an unknown suite, option or path is an error", () => {
  for (const argument of ["--suite=nightly", "--nightly", "test/nightly"]) {
    const { status, stderr } = list(argument);
    assert.equal(status, 2);
    assert.match(stderr, /nightly/);
  }
});

/** Creates a package whose entry points are an empty module. */
function emptyPackage(t) {
  const directory = mkdtempSync(join(tmpdir(), "quorate-suites-"));
  t.after(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, "dist"));
  writeFileSync(join(directory, "dist", "index.js"), "");
  writeFileSync(
    join(directory, "package.json"),
    '{ "name": "quorate", "type": "module", "exports": { ".": "./dist/index.js", "./*": "./dist/index.js" } }',
  );
  return directory;
}

test("with --package, a behaviour test imports the package instead of the sources", (t) => {
  const directory = emptyPackage(t);
  const options = ["--package", directory, "--results", join(directory, "results")];
  const args = [join(root, "scripts/test.mjs"), ...options, "test/backends/behaviour/work.test.ts"];
  const env = { ...process.env, QUORATE_TEST_ENGINE: "raft", QUORATE_TEST_TARGET: "embedded" };
  const { status, stdout } = spawnSync(process.execPath, args, { env, encoding: "utf8" });
  assert.equal(status, 1);
  assert.match(stdout, /does not provide an export named/);
});

test("--package fails if its directory is a source checkout, or if no behaviour stage is selected", (t) => {
  const directory = emptyPackage(t);
  assert.match(list("--package", directory, "chaos").stderr, /only to the behaviour stages/);
  mkdirSync(join(directory, "src"));
  assert.match(list("--package", directory).stderr, /is not an installed package/);
});
