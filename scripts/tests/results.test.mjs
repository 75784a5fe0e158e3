import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { DURATIONS, ResultLog, readPasses, recordDurations, recordPasses } from "./results.mjs";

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

const OLD = { time: "2020-01-01T00:00:00Z", commit: "abc", seconds: 5, cpuSeconds: 6 };
const NOW = { time: "2020-01-02T00:00:00Z", commit: "def-dirty", seconds: 3.44, cpuSeconds: 0.26 };
const RESULTS = [
  { ...NOW, id: "x: test/a", passed: true, ran: 1 },
  { ...NOW, id: "x: test/b", passed: false, ran: 1 },
  { ...NOW, id: "x: test/c", passed: true, ran: 0 },
];

function withDurations(t) {
  const root = directory(t);
  for (const name of ["a", "b", "c"]) writeFileSync(join(root, "test", name), "");
  const ids = ["x: test/a", "x: test/b", "x: test/c", "x: test/gone", "section: lint"];
  writeFileSync(join(root, DURATIONS), `header\r\n${ids.map((id) => `1\t2\t${id}\r\n`).join("")}`);
  return { root, committed: () => readFileSync(join(root, DURATIONS), "utf8") };
}

test("passes take precedence over the committed durations, and do not change them", (t) => {
  const { root, committed } = withDurations(t);
  const before = committed();
  recordPasses(
    root,
    RESULTS.map(({ id }) => ({ ...OLD, id, passed: true })),
  );
  recordPasses(root, RESULTS);
  assert.deepEqual(Object.fromEntries(readPasses(root)), {
    "section: lint": { seconds: 1, cpuSeconds: 2 },
    "x: test/a": { time: NOW.time, commit: "def", seconds: 3.4, cpuSeconds: 0.3 },
    "x: test/b": { ...OLD, time: "-" },
    "x: test/c": OLD,
    "x: test/gone": { seconds: 1, cpuSeconds: 2 },
  });
  assert.equal(committed(), before);
});

test("the committed durations are rounded, and have no dates and no deleted files", (t) => {
  const { root, committed } = withDurations(t);
  recordDurations(root, RESULTS);
  assert.deepEqual(committed().split("\n"), [
    "seconds\tCPU seconds\tjob",
    "1\t2\tsection: lint",
    "3\t0.3\tx: test/a",
    "1\t2\tx: test/b",
    "1\t2\tx: test/c",
    "",
  ]);
});

test("a malformed record is reported with its line", (t) => {
  const root = directory(t);
  writeFileSync(join(root, DURATIONS), "header\n1\t2\ta\n<<<<<<< HEAD\n");
  assert.throws(() => readPasses(root), /passes\.tsv:3 is "<<<<<<< HEAD": write seconds/);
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
