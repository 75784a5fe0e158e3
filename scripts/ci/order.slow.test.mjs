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

test("the gate lists the static checks, then the files of npm test, then the package", () => {
  const ids = list("scripts/ci/main.mjs");
  assert.deepEqual(ids.slice(0, CHECK_IDS.length), CHECK_IDS);
  assert.deepEqual(new Set(ids.slice(CHECK_IDS.length, ids.indexOf(PACKAGE_ID))), new Set(list("scripts/test.mjs")));
});

test("the gate's steps resume from each other, and a failed check keeps npm test from starting", (t) => {
  // Programs that only record their arguments.
  const record =
    '#!/bin/sh\necho "$(basename "$0") $*" >>calls\ncase "$*" in *--checks*) exit "$CHECKS_EXIT" ;; esac\n';
  const { cwd, write } = directory(t, { "bin/node": record, "bin/npm": record, "test/support/install-debian.sh": "" });
  cpSync(join(root, ".ci/run"), join(cwd, ".ci/run"));
  const steps = (exit, ...args) => {
    write("calls", "");
    const env = { PATH: join(cwd, "bin") + delimiter + process.env.PATH, CHECKS_EXIT: String(exit) };
    assert.equal(spawnSync(join(cwd, ".ci/run"), args, { env }).status, exit);
    return readFileSync(join(cwd, "calls"), "utf8").match(/^(npm test|node scripts\/ci).*/gm);
  };
  assert.deepEqual(steps(0), [
    "node scripts/ci/main.mjs --checks",
    "npm test -- --no-skips --results test-results/gate.jsonl --resume",
    "node scripts/ci/main.mjs --resume",
  ]);
  assert.deepEqual(steps(1, "--resume"), ["node scripts/ci/main.mjs --checks --resume"]);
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
