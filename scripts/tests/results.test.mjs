import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { DURATIONS, ResultLog, readDurations, recordDurations } from "./results.mjs";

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

test("recording stores the durations of passed jobs, keeps the others, and drops deleted files", (t) => {
  const root = directory(t);
  for (const name of ["a", "b"]) writeFileSync(join(root, "test", name), "");
  const rows = ["x: test/a", "x: test/b", "x: test/gone", "section: lint"].map((id) => `1\t2\t${id}\r\n`);
  writeFileSync(join(root, DURATIONS), `header\r\n${rows.join("")}`);
  recordDurations(root, [
    { id: "x: test/a", passed: true, seconds: 3.04, cpuSeconds: 4 },
    { id: "x: test/b", passed: false, seconds: 900, cpuSeconds: 9 },
  ]);
  assert.deepEqual(Object.fromEntries(readDurations(root)), {
    "section: lint": { seconds: 1, cpuSeconds: 2 },
    "x: test/a": { seconds: 3, cpuSeconds: 4 },
    "x: test/b": { seconds: 1, cpuSeconds: 2 },
  });
});

test("a malformed duration is reported with its line", (t) => {
  const root = directory(t);
  writeFileSync(join(root, DURATIONS), "header\n1\t2\ta\n<<<<<<< HEAD\n");
  assert.throws(() => readDurations(root), /durations\.tsv:3 is "<<<<<<< HEAD": write seconds/);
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
