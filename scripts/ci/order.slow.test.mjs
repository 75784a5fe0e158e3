// What the runs of `.ci/run` select, and in which order.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { test } from "node:test";
import { root } from "../package/project.mjs";
import { changedJobs, needsOwnChange } from "./priority.mjs";
import { CHECK_IDS, PACKAGE_ID, Sections } from "./sections.mjs";

function directory(t, files = {}) {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-order-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const write = (path, text) => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text, { mode: 0o755 });
  };
  for (const [path, text] of Object.entries(files)) write(path, text);
  return { cwd, write };
}

function list(program, ...args) {
  return execFileSync(process.execPath, [join(root, program), "--list", ...args], { encoding: "utf8" })
    .trim()
    .split("\n");
}

test("the gate lists the files of npm test, then the static checks, then the package", () => {
  const ids = list("scripts/ci/main.mjs");
  const firstCheck = ids.indexOf(CHECK_IDS[0]);
  assert.deepEqual(new Set(ids.slice(0, firstCheck)), new Set(list("scripts/test.mjs")));
  assert.deepEqual(ids.slice(firstCheck, ids.indexOf(PACKAGE_ID)), CHECK_IDS);
});

test("the gate and a release run npm test before they install anything, and resume only if it has passed", (t) => {
  // Programs that only record their arguments.
  const record = '#!/bin/sh\necho "$(basename "$0") $*" >>calls\n[ "$1" != test ] || exit "$TEST_EXIT"\n';
  const programs = ["bin/node", "bin/npm", "test/support/install-debian.sh"];
  const { cwd, write } = directory(t, Object.fromEntries(programs.map((path) => [path, record])));
  cpSync(join(root, ".ci/run"), join(cwd, ".ci/run"));
  const steps = (exit, ...args) => {
    write("calls", "");
    const env = { PATH: join(cwd, "bin") + delimiter + process.env.PATH, TEST_EXIT: String(exit) };
    assert.equal(spawnSync(join(cwd, ".ci/run"), args, { env }).status, exit);
    return readFileSync(join(cwd, "calls"), "utf8").match(/^(?!.*--version).+/gm);
  };
  for (const { run, options, laterOptions } of [
    { run: "gate", options: [], laterOptions: "--resume" },
    { run: "release", options: ["--release"], laterOptions: "--release --resume" },
  ]) {
    const [first, ...later] = steps(0, ...options);
    assert.equal(first, `npm test -- --no-skips --results test-results/${run}.jsonl`);
    // Only root on Debian installs packages before these.
    assert.deepEqual(later.slice(-2), [
      "node scripts/setup.mjs --with-site",
      `node scripts/ci/main.mjs ${laterOptions}`,
    ]);
  }
  assert.deepEqual(steps(1, "--resume"), ["npm test -- --no-skips --results test-results/gate.jsonl --resume"]);
});

test("after a failed check no other starts, and a resumed run repeats none that has passed", async () => {
  const passed = new Set();
  const check = async (failing, options) => {
    const started = [];
    const measure = async (id) => {
      started.push(id);
      return id !== failing && Boolean(passed.add(id));
    };
    const run = { signal: new AbortController().signal, measure };
    const sections = new Sections(run, { hasPassed: (id) => passed.has(id) }, { root, application: "" });
    return { result: await sections.check(options), started };
  };
  const [first, second, ...others] = CHECK_IDS;
  assert.deepEqual(await check(first, { stopOnFailure: true }), { result: false, started: [first, second] });
  assert.deepEqual(await check(first, { stopOnFailure: false }), { result: false, started: [first, ...others] });
  assert.deepEqual(await check(undefined, { stopOnFailure: true }), { result: true, started: [first] });
});

test("soak tests and the data of earlier releases count as changed only by their own file", (t) => {
  const { cwd, write } = directory(t);
  const settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"];
  const git = (...args) =>
    execFileSync("git", [...settings.flatMap((it) => ["-c", it]), ...args], { cwd, stdio: "pipe" });
  git("init");
  git("commit", "--allow-empty", "-m", "release");
  const perRelease = list("scripts/test.mjs", "test/upgrades")
    .flatMap((id) => /test\/upgrades\/data-.*/.exec(id) ?? [])
    .sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const [soak, other] = ["test/upgrades/a.soak.test.ts", "test/upgrades/a.integration.test.ts"];
  const jobs = [soak, other, ...perRelease].map((path) => ({ id: path, path, stage: { name: "upgrades" } }));
  const selected = (isJudgedAlone) => changedJobs(jobs, new Map(), cwd, "HEAD", isJudgedAlone).map(({ id }) => id);

  write("src/work/a.ts", "");
  assert.equal(selected().length, jobs.length);
  assert.deepEqual(selected(needsOwnChange), [other]);
  write(soak, "");
  write(perRelease[0], "");
  assert.deepEqual(selected(needsOwnChange), [soak, other, perRelease[0]]);
});
