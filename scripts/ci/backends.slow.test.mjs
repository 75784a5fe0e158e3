import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { root } from "../package/project.mjs";
import {
  BACKEND_PASSES,
  backendHashes,
  backendOf,
  OPTIONAL_BACKENDS,
  recordBackendPasses,
  unchangedBackends,
} from "./backends.mjs";

const NAMES = Object.keys(OPTIONAL_BACKENDS);
const jobOf = (path) => ({ id: path, path, stage: { name: "backends" } });

test("a backend is due after a change of its folders, the drivers or the lock file, until all its files pass", (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-backends-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const edit = (path, text = "\n") => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    appendFileSync(join(cwd, path), text);
  };
  execFileSync("git", ["init", "--quiet"], { cwd });
  edit(BACKEND_PASSES, "{}");
  const jobs = NAMES.flatMap((name) =>
    ["a", "b"].map((it) => jobOf(`test/backends/${name}/${it}.integration.test.ts`)),
  );
  const due = () => [...new Set(NAMES).difference(unchangedBackends(cwd, backendHashes(cwd)))];
  const record = (hasPassed = (_id) => true) => recordBackendPasses(cwd, backendHashes(cwd), jobs, hasPassed);

  assert.deepEqual(due(), NAMES);
  record((id) => !id.includes("kafka/b."));
  assert.deepEqual(due(), ["kafka"]);
  for (const [path, expected] of [
    ["src/work/a.ts", []],
    ["src/backends/redis/scripts/a.ts", ["redis"]],
    ["src/backends/redis/scripts/a.ts", ["redis"]],
    ["test/backends/s3/server.ts", ["s3"]],
    ["src/client/files/a.ts", ["files", "hdfs", "s3"]],
    ["src/client/drivers/a.ts", ["consul", "kafka", "kubernetes", "rabbitmq", "redis", "zookeeper"]],
    ["package-lock.json", NAMES],
  ]) {
    record();
    edit(path);
    assert.deepEqual(due(), expected, path);
  }
});

test("PostgreSQL, etcd and the tests without a server always run", () => {
  for (const path of ["postgres/a.integration", "conformance/etcd.integration", "redis/a", "redis/a.slow"]) {
    assert.equal(backendOf(jobOf(`test/backends/${path}.test.ts`)), undefined, path);
  }
});

test("each path that selects a backend exists", () => {
  for (const path of Object.values(OPTIONAL_BACKENDS).flat()) assert.ok(existsSync(join(root, path)), path);
});
