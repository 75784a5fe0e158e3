import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { PASSES, ResultLog, readPasses, recordPasses } from "./results.mjs";

function directory(t) {
  const root = mkdtempSync(join(tmpdir(), "quorate-results-"));
  t.after(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, "test"));
  return root;
}

test("a resumed log keeps each job's latest result, and drops an incomplete last line", (t) => {
  const path = join(directory(t), "log");
  const first = new ResultLog(path, { resume: true });
  for (const id of ["a", "b"]) first.add({ id, passed: id === "a" });
  first.add({ id: "a", passed: false });
  appendFileSync(path, '{"id":"c","passed":tr');
  new ResultLog(path, { resume: true }).add({ id: "b", passed: true });
  const log = new ResultLog(path, { resume: true });
  assert.deepEqual(
    ["a", "b", "c"].filter((id) => log.hasPassed(id)),
    ["b"],
  );
});

test("a new run starts with an empty log, and keeps the previous one", (t) => {
  const path = join(directory(t), "log");
  new ResultLog(path, { resume: false }).add({ id: "a", passed: true });
  assert.equal(new ResultLog(path, { resume: false }).hasPassed("a"), false);
  assert.equal(new ResultLog(`${path}.previous`, { resume: true }).hasPassed("a"), true);
});

test("recording stores passes, keeps the durations of other jobs, and drops deleted files", (t) => {
  const root = directory(t);
  for (const name of ["a", "b", "c"]) writeFileSync(join(root, "test", name), "");
  const old = { time: "2020-01-01T00:00:00Z", commit: "abc", seconds: 1, cpuSeconds: 2 };
  const ids = ["x: test/a", "x: test/b", "x: test/c", "x: test/gone", "section: lint"];
  writeFileSync(join(root, PASSES), `header\r\n${ids.map((id) => `${old.time}\tabc\t1\t2\t${id}\r\n`).join("")}`);
  const now = { time: "2020-01-02T00:00:00Z", commit: "def-dirty", seconds: 3.04, cpuSeconds: 4 };
  recordPasses(root, [
    { ...now, id: "x: test/a", passed: true, ran: 1 },
    { ...now, id: "x: test/b", passed: false, ran: 1 },
    { ...now, id: "x: test/c", passed: true, ran: 0 },
  ]);
  assert.deepEqual(Object.fromEntries(readPasses(root)), {
    "section: lint": old,
    "x: test/a": { time: now.time, commit: "def", seconds: 3, cpuSeconds: 4 },
    "x: test/b": { ...old, time: "-" },
    "x: test/c": old,
  });
});

test("a malformed record is reported with its line", (t) => {
  const root = directory(t);
  writeFileSync(join(root, PASSES), "header\n-\tabc\t1\t2\ta\n<<<<<<< HEAD\n");
  assert.throws(() => readPasses(root), /passes\.tsv:3 is "<<<<<<< HEAD": write a time/);
});

test("--resume runs only the files that have not passed", (t) => {
  const root = directory(t);
  const results = join(root, "log");
  const files = ["scripts/installed.test.mjs", "scripts/tests/parallel.test.mjs"];
  const ran = (...args) => {
    const command = [join(import.meta.dirname, "..", "test.mjs"), "--results", results, ...args];
    const { status, stdout } = spawnSync(process.execPath, command, { encoding: "utf8" });
    assert.equal(status, 0, stdout);
    return files.filter((file) => stdout.includes(`== scripts: ${file}`));
  };
  assert.deepEqual(ran(files[0]), [files[0]]);
  assert.deepEqual(ran("--resume", ...files), [files[1]]);
  const logged = readFileSync(results, "utf8").trim().split("\n").map(JSON.parse);
  assert.equal(logged.length, 2);
  assert.ok(logged.every(({ seconds, cpuSeconds }) => seconds > 0 && (cpuSeconds > 0 || !existsSync("/proc/self"))));
});
