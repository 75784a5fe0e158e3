import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { engineNames } from "../../src/server/consensus/engine-names.ts";
import { BACKEND_BUGS } from "../../test/simulation/mutation/backend-bugs.ts";
import { jobsOf, split } from "../tests/jobs.mjs";
import { readDurations } from "../tests/results.mjs";
import { allStages, findStages } from "../tests/stages.mjs";
import { isInRelease, kindOf, runOf, selectSuite } from "../tests/suites.mjs";
import { foldersOf, SUBJECTS } from "./priority.mjs";
import { CHECK_IDS, PACKAGE_ID } from "./sections.mjs";

const root = join(import.meta.dirname, "..", "..");
const jobs = jobsOf(allStages(root, engineNames, "/package"), root);
const { gate, rest, search } = Object.groupBy(jobs, runOf);
const idsOf = (chosen) => chosen.map(({ id }) => id).sort();

test("the gate includes every file of npm test", () => {
  const quick = idsOf(jobsOf(selectSuite(findStages(root, engineNames, {}), "quick", root), root));
  assert.ok(quick.length > 500);
  assert.deepEqual(new Set(quick).difference(new Set(idsOf(gate))), new Set());
});

/** Part of the ID of a job that tests each backend in the README on its real server. */
const BACKENDS = {
  "an embedded member": "behaviour-embedded:",
  "a Quorate cluster": "behaviour (package):",
  etcd: "test/etcd/smoke.",
  PostgreSQL: "behaviour-postgres (package):",
  Redis: "test/backends/redis/conformance.",
  ZooKeeper: "test/backends/zookeeper/conformance.",
  Consul: "test/backends/consul/conformance.",
  Kubernetes: "test/backends/kubernetes/smoke.",
  RabbitMQ: "test/backends/rabbitmq/smoke.",
  Kafka: "test/backends/kafka/smoke.",
  "a directory": "test/backends/files/directory.",
  GlusterFS: "test/backends/files/gluster.",
  HDFS: "test/backends/hdfs/smoke.",
  S3: "test/backends/s3/s3.",
};

test("in every folder, a file's suffix selects its run", () => {
  const runs = {
    "": "gate",
    ".slow": "gate",
    ".integration": "gate",
    ".extended": "rest",
    ".browser": "rest",
    ".soak": "rest",
    ".search": "search",
  };
  for (const { stage, path } of jobs.filter((job) => job.stage.kind === undefined)) {
    for (const [suffix, run] of Object.entries(runs)) {
      assert.equal(runOf({ stage, path: `${dirname(path)}/new${suffix}.test.ts` }), run, path);
    }
  }
});

test("every test file runs at least once as its suffix says", () => {
  const asNamed = jobs.filter((job) => runOf(job) === runOf({ stage: {}, path: job.path }));
  assert.deepEqual(new Set(asNamed.map(({ path }) => path)), new Set(jobs.map(({ path }) => path)));
});

test("the gate has a test for every backend that the README names", () => {
  const [paragraph] = /^Every feature runs on (.+\n)+/m.exec(readFileSync(join(root, "README.md"), "utf8"));
  const names = [...paragraph.matchAll(/\[(.*?)\]/g)].flatMap(([, label]) => label.split(", "));
  assert.deepEqual(Object.keys(BACKENDS), names);
  for (const name of names)
    assert.ok(
      gate.some(({ id }) => id.includes(BACKENDS[name])),
      name,
    );
});

test("the gate runs the file that catches each planted bug of a backend", () => {
  for (const { testFile } of BACKEND_BUGS)
    assert.ok(
      gate.some(({ path }) => path === testFile),
      testFile,
    );
});

test("mutants, fuzzers and long simulations are searches, and other long tests are in the rest", () => {
  const long = jobs.filter(({ path }) => /^test\/(server\/fuzz|simulation)\/.*\.(soak|search)\./.test(path));
  assert.ok(long.length > 0 && long.every((job) => search.includes(job)));
  for (const id of [
    "chaos-zab: test/server/chaos/kill.extended.test.ts",
    "backends: test/backends/kafka/cluster.soak.test.ts",
  ]) {
    assert.ok(idsOf(rest).includes(id), id);
  }
});

test("a release runs the gate and the longer tests of tasks, workflows, transactions, upgrades and the package", () => {
  const release = new Set(jobs.filter(isInRelease));
  const folders = /^test\/(jobs|workflows|transactions|upgrades|manual|integrations|backends\/postgres)\//;
  const longer = rest.filter(({ stage, path }) => folders.test(path) && kindOf(stage, path) !== "soak");
  assert.ok(longer.length > 100);
  assert.deepEqual(idsOf([...gate, ...longer].filter((job) => !release.has(job))), []);
  assert.deepEqual(idsOf([...release].filter(({ stage, path }) => /soak|search/.test(kindOf(stage, path)))), []);
});

test("by the committed durations, a release takes at most two hours on two cores", (t) => {
  // An assumption: tests also wait, so the cores are not always busy.
  const busyCores = 2 * 0.85;
  const durations = readDurations(root);
  const recorded = (ids) => ids.flatMap((id) => durations.get(id)?.cpuSeconds ?? []);
  const byKind = Map.groupBy(jobs.filter(isInRelease), ({ stage, path }) => kindOf(stage, path));
  let cpuSeconds = 0;
  for (const ids of [[...CHECK_IDS, PACKAGE_ID], ...byKind.values().map(idsOf)]) {
    // A file without a record counts as the mean of its kind.
    const known = recorded(ids);
    cpuSeconds += (ids.length * known.reduce((sum, seconds) => sum + seconds)) / known.length;
  }
  const minutes = Math.ceil(cpuSeconds / busyCores / 60);
  t.diagnostic(`about ${minutes} minutes`);
  assert.ok(minutes <= 120, `about ${minutes} minutes: shorten a long file, or name it *.soak.test.ts`);
});

test("parts hold each job once, and have the same size", () => {
  const parts = split(gate, 3);
  assert.deepEqual(idsOf(parts.flat()), idsOf(gate));
  for (const part of parts) assert.ok(Math.abs(part.length - gate.length / 3) < 1);
});

test("each folder of tests outside the gate names the existing folders that it is about", () => {
  for (const { path } of rest.filter((job) => job.path.startsWith("test/"))) {
    assert.ok(foldersOf(path).length > 1, `add the folder of ${path} to SUBJECTS in scripts/ci/priority.mjs`);
  }
  for (const folder of Object.values(SUBJECTS).flat()) assert.ok(existsSync(join(root, folder)), folder);
});

test("a time limit is refused for the gate, and so are two runs at once", () => {
  for (const [args, message] of [
    ["--minutes 5", /only --rest and --search have a time limit/],
    ["--rest --minutes soon", /--minutes soon: give a whole number/],
    ["--changed", /--changed needs --rest or --search/],
    ["--rest --release", /--rest and --release are different runs/],
  ]) {
    const command = [join(import.meta.dirname, "main.mjs"), "--list", ...args.split(" ")];
    const { status, stderr } = spawnSync(process.execPath, command, { encoding: "utf8" });
    assert.equal(status, 2);
    assert.match(stderr, message);
  }
});
