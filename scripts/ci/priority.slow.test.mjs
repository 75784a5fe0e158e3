import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { mostUrgentFirst } from "./priority.mjs";

test("the tests of folders that changed since their own last pass run first, and then the oldest passes", (t) => {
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
  const first = commit("src");
  const names = ["redis", "kafka", "consul", "s3"];
  const jobs = names.map((id) => ({ id, path: `test/backends/${id}/a.test.ts`, seconds: 1 }));
  const passes = new Map(names.map((id, age) => [id, { commit: first, time: `2020-01-0${5 - age}T00:00:00Z` }]));
  const order = () =>
    mostUrgentFirst(jobs, passes, cwd)
      .map(({ id }) => id)
      .join(" ");
  assert.equal(order(), "s3 consul kafka redis");

  const second = commit("src/client/backends/redis/scripts");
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
