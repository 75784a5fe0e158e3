/** Plants changes, edits the tests to match, and expects the check of released tests to notice. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { globSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { invalidExceptions, prepare, runFile } from "../../scripts/released-tests/check.mjs";
import { copyRelease, missingHistory, temporaryDirectory } from "./releases.ts";

function edit(root, path, before, after) {
  const text = readFileSync(join(root, path), "utf8");
  assert.ok(text.includes(before), `${path} lacks ${before}`);
  writeFileSync(join(root, path), text.replace(before, after));
}

async function problemsOf(t, release, tree, exceptions = []) {
  const files = prepare(new Map([["1.0", release]]), tree, []).filter(({ tier }) => tier === "gate");
  const problems = invalidExceptions(files, exceptions);
  for (const file of files) problems.push(...(await runFile(file, exceptions, t.signal)).problems);
  return problems.join("\n");
}

/** Returns two checkouts of a release, without its other test files. */
function withOneTest(release, path) {
  return [1, 2].map(() => {
    const root = copyRelease(release, ["package.json", "bin", "src", dirname(path)]);
    for (const file of globSync("{src,test}/**/*.test.ts", { cwd: root })) if (file !== path) rmSync(join(root, file));
    return root;
  });
}

test("a changed default of Quorate fails, although its edited test passes", {
  skip: missingHistory("c2809dd"),
}, async (t) => {
  const path = "test/work/eager-start.test.ts";
  const title = "a worker starts no task eagerly by default";
  const [release, tree] = withOneTest("c2809dd", path);
  edit(tree, "src/client/work/tasks/task-type.ts", "options.eagerStart === true", "options.eagerStart !== false");
  edit(tree, path, "world.worker(undefined, {})", "world.worker(undefined, { eagerStart: false })");

  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const edited = spawnSync(process.execPath, [`--test-name-pattern=${title}`, path], {
    cwd: tree,
    env,
    encoding: "utf8",
  });
  assert.match(edited.stdout, /pass 1\n.* fail 0\n/);
  assert.match(await problemsOf(t, release, tree), new RegExp(`^"${title}" failed: AssertionError`));
});

test("a changed default of start() fails, although only a test of the server's internals asserts it", {
  skip: missingHistory("1eaccc7"),
}, async (t) => {
  const path = "src/server/member/thread/options.test.ts";
  const [release, tree] = withOneTest("1eaccc7", path);
  for (const file of [path, path.replace(".test", "")]) edit(tree, file, '"quorate-cluster"', '"changed"');
  assert.match(await problemsOf(t, release, tree), /^"a single member opens no listeners.* failed: .*'changed'/s);
});

const TEST = "src/retry.test.ts";
const PROJECT = {
  "package.json": '{ "type": "module", "exports": { ".": { "default": "./dist/index.js" } } }',
  "src/index.ts": 'export * from "./retry.ts";',
  "src/retry.ts": "export function attempts(given = 3) { return given; }",
  "src/testing/expected.json": "3",
  "src/testing/helper.ts": `
    import { readFileSync } from "node:fs";
    import { attempts } from "../retry.ts";
    export const measure = () => attempts();
    export const expected = () => Number(readFileSync(new URL("expected.json", import.meta.url)));`,
  [TEST]: `
    import assert from "node:assert/strict";
    import { before, describe, test } from "node:test";
    import { expected, measure } from "./testing/helper.ts";
    let offset = 0;
    describe("retries", () => {
      for (const factor of [1]) {
        test("default", () => { const actual = measure(); assert.equal(actual, factor * expected() + offset); });
      }
    });`,
};

function project(files = {}) {
  const root = temporaryDirectory();
  for (const [path, text] of Object.entries({ ...PROJECT, ...files })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return root;
}

/** A tree in which the default has changed, and its module has moved. */
const CHANGED = {
  "src/moved.ts": "export function attempts(given = 6) { return given; }",
  "src/retry.ts": 'export { attempts } from "./moved.ts";',
};

for (const [how, hide] of Object.entries({
  "an edited constant": (tree) => edit(tree, TEST, "offset = 0", "offset = 3"),
  "an edited table": (tree) => edit(tree, TEST, "[1]", "[2]"),
  "a new hook": (tree) => edit(tree, TEST, "describe(", "before(() => { offset = 3; }); describe("),
  "an edited helper": (tree) => edit(tree, "src/testing/helper.ts", "attempts()", "attempts(3)"),
  "an edited data file": (tree) => edit(tree, "src/testing/expected.json", "3", "6"),
  "a changed snapshot": (tree) => writeFileSync(join(tree, `${TEST}.snapshot`), "6"),
  "a skipped test": (tree) => edit(tree, TEST, "test(", "test.skip("),
  "a skipped suite": (tree) => edit(tree, TEST, '"retries",', '"retries", { skip: true },'),
  "a deleted file": (tree) => rmSync(join(tree, TEST)),
  "a move to the soak suite": (tree) => renameSync(join(tree, TEST), join(tree, "src/retry.soak.test.ts")),
})) {
  test(`${how} does not hide a changed default`, async (t) => {
    const tree = project(CHANGED);
    hide(tree);
    assert.match(await problemsOf(t, project(), tree), /^"default" failed: .*6 !== 3/s);
  });
}

const INTERNAL = { "src/index.ts": "export function start() {}" };

for (const [what, path, setUp] of [
  ["a test of the server", "src/server/retry.test.ts", ""],
  ["a test of shared code", "src/shared/retry.test.ts", ""],
  ["a test of the storage", "test/storage/retry.test.ts", ""],
  ["a unit test that also uses an export", "src/client/retry.test.ts", "start();"],
]) {
  test(`${what} guards the default of an internal`, async (t) => {
    const text = PROJECT[TEST].replace("./testing", "../../src/testing");
    const release = project({ ...INTERNAL, [path]: `import { start } from "../../src/index.ts"; ${setUp} ${text}` });
    rmSync(join(release, TEST));
    const tree = project({ ...INTERNAL, ...CHANGED, [TEST]: "" });
    assert.match(await problemsOf(t, release, tree), /^"default" failed: .*6 !== 3/s);
  });
}

test("an internal may move, but removing it needs an exception", async (t) => {
  const check = (files, exceptions) =>
    problemsOf(t, project(INTERNAL), project({ ...INTERNAL, [TEST]: "", "src/retry.ts": "", ...files }), exceptions);
  assert.equal(await check({ "src/moved.ts": PROJECT["src/retry.ts"] }), "");
  assert.match(await check({}), /attempts has left its module/);
  assert.equal(await check({}, [{ unpromised: "An unused internal.", tests: { [`1.0:${TEST}`]: ["default"] } }]), "");
});

test("the gate runs the edited tests of the two newest releases, and the rest those of earlier ones", () => {
  const releases = [4, 3, 2].map((n) => [`${n}.0`, project({ [TEST]: PROJECT[TEST].replace("[1]", `[${n}]`) })]);
  assert.deepEqual(
    prepare(new Map(releases), project(), []).map(({ tier }) => tier),
    ["gate", "gate", "rest"],
  );
});

test("comments, types, titles, variable names, file names and added tests select nothing", () => {
  const tree = project({ [TEST]: PROJECT[TEST].replaceAll("actual", "count") });
  edit(tree, TEST, 'test("default"', 'test("added", () => {});\n// A comment.\ntest("renamed"');
  edit(tree, TEST, "let offset", "let offset: number");
  renameSync(join(tree, TEST), join(tree, "src/other.test.ts"));
  assert.deepEqual(prepare(new Map([["1.0", project()]]), tree, []), []);
});

test("a new helper does not select the tests that name a product file of the same name", () => {
  const files = { "test/a/entry.test.ts": 'test("loads", () => import("../../src/index.ts"));' };
  const tree = project({ ...files, "test/b/index.ts": "export const rules = [];" });
  assert.deepEqual(prepare(new Map([["1.0", project(files)]]), tree, []), []);
});

test("an exception needs a reason and a test that fails", async (t) => {
  const tests = { [`1.0:${TEST}`]: ["default"] };
  const check = (files, corrected) => problemsOf(t, project(), project(files), [{ corrected, tests }]);
  assert.equal(await check({ ...CHANGED, [TEST]: "" }, "It counted half."), "");
  assert.match(await check({ ...CHANGED, [TEST]: "" }, ""), /needs one of corrected/);
  assert.match(await check({ [TEST]: "" }, "It counted half."), /stale exception: "default" does not fail/);
  assert.match(await check({}, "It counted half."), /stale exception: no test of/);
});

test("a released test that skips itself fails, unless its file and its reason are listed", async (t) => {
  const check = (path, skip) => {
    const text = `import { test } from "node:test"; test("a", { skip: "${skip}" }, () => {});`;
    return problemsOf(t, project({ [path]: text }), project());
  };
  const [listed, reason] = ["test/embedded/exhaustion.integration.test.ts", "needs unshare and mount namespaces"];
  assert.equal(await check(listed, reason), "");
  assert.match(await check("test/embedded/other.test.ts", reason), /^"a" was skipped/);
  assert.match(await check(listed, "commit e0cf9c7 is missing: use a full git clone"), /^"a" was skipped/);
});

test("an edited helper puts at most 20 quick files into the gate", () => {
  const names = ["a.integration", "a.slow", ...Array.from({ length: 30 }, (_, n) => `b${n}`)];
  const files = Object.fromEntries(names.map((name) => [`src/${name}.test.ts`, PROJECT[TEST]]));
  const tree = project(files);
  edit(tree, "src/testing/helper.ts", "attempts()", "attempts(3)");
  const { gate, rest } = Object.groupBy(prepare(new Map([["1.0", project(files)]]), tree, []), ({ tier }) => tier);
  assert.deepEqual([gate.length, rest.length], [20, 13]);
  assert.ok(gate.every(({ path }) => path.startsWith("src/b")));
});

test("a file that cannot load, a removed export and a missing bridge fail", async (t) => {
  const broken = project({ [TEST]: "", "src/retry.ts": `import "./gone.ts"; ${PROJECT["src/retry.ts"]}` });
  assert.match(await problemsOf(t, project(), broken), /the file failed.*ERR_MODULE_NOT_FOUND/s);
  await assert.rejects(problemsOf(t, project(), project({ "src/index.ts": "" })), /no longer exports attempts/);
  const bridge = { folder: /src/, name: "gone", current: "gone" };
  assert.throws(() => prepare(new Map([["1.0", project()]]), project(), [bridge]), /released tests need gone/);
});
