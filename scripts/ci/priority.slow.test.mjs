import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { changedJobs, mostUrgentFirst } from "./priority.mjs";

function repository(t) {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-priority-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"].flatMap((it) => [
    "-c",
    it,
  ]);
  const git = (...args) => execFileSync("git", [...settings, ...args], { cwd, encoding: "utf8" }).trim();
  const edit = (folder) => {
    mkdirSync(join(cwd, folder), { recursive: true });
    appendFileSync(join(cwd, folder, "a.ts"), "\n");
  };
  const commit = (folder) => {
    edit(folder);
    git("add", ".");
    git("commit", "-m", folder);
    return git("rev-parse", "HEAD");
  };
  git("init", "--quiet");
  return { cwd, edit, commit };
}

test("the tests of folders that changed since their own last pass run first, and then the oldest passes", (t) => {
  const { cwd, edit, commit } = repository(t);
  const first = commit("src");
  const names = ["redis", "kafka", "consul", "s3"];
  const jobs = names.map((id) => ({ id, path: `test/backends/${id}/a.test.ts`, seconds: 1 }));
  const passes = new Map(names.map((id, age) => [id, { commit: first, time: `2020-01-0${5 - age}T00:00:00Z` }]));
  const order = () =>
    mostUrgentFirst(jobs, passes, cwd, first)
      .map(({ id }) => id)
      .join(" ");
  assert.equal(order(), "s3 consul kafka redis");

  const second = commit("src/backends/redis/scripts");
  assert.equal(order(), "redis s3 consul kafka");
  passes.get("redis").commit = second;
  passes.get("consul").time = "-";
  assert.equal(order(), "consul s3 kafka redis");
  edit("test/backends/kafka");
  assert.equal(order(), "kafka consul s3 redis");
  passes.delete("redis");
  assert.equal(order(), "redis kafka consul s3");
  passes.get("s3").commit = "0123abcd";
  assert.equal(order(), "redis s3 kafka consul");
});

test("without passes, the folders changed since the release run first, and the commit seeds the order", (t) => {
  const { cwd, commit } = repository(t);
  const release = commit("src");
  const jobs = ["kafka", "redis"].flatMap((name) =>
    Array.from({ length: 20 }, (_, n) => ({ id: `${name} ${n}`, path: `test/backends/${name}/${n}.test.ts` })),
  );
  const durations = new Map(jobs.map(({ id }, seconds) => [id, { seconds }]));
  const order = (list = jobs) => mostUrgentFirst(list, durations, cwd, release);
  assert.deepEqual(changedJobs(jobs, durations, cwd, release), []);

  commit("src/backends/redis");
  const redis = jobs.slice(20);
  assert.deepEqual(changedJobs(jobs, durations, cwd, release), redis);
  const first = order();
  assert.deepEqual(order(jobs.toReversed()), first);
  commit("other");
  const second = order();
  for (const list of [first, second]) assert.deepEqual(new Set(list.slice(0, 20)), new Set(redis));
  assert.notDeepEqual(second.slice(0, 20), first.slice(0, 20));
  assert.notDeepEqual(second.slice(20), first.slice(20));
});
