// A job is one test file with the settings of one stage. This module lists jobs and runs one.
import { join, relative, sep } from "node:path";
import { run } from "node:test";
import { pathToFileURL } from "node:url";
import { usesFastCheck } from "./stages.mjs";

const LOWER_PRIORITY = "data:text/javascript,import{setPriority}from'node:os';setPriority(10)";
const SEEDED_PROPERTIES = "test/support/seeded-properties.ts";
const USE_PACKAGE = "test/backends/behaviour/use-package.ts";
const USE_CURRENT_ETCD = "test/etcd/conformance/use-current-etcd.ts";
/** The assumed durations of a file that has none recorded. */
const UNRECORDED = { seconds: 10, cpuSeconds: 3 };
const UNRECORDED_SOAK = { seconds: 180, cpuSeconds: 90 };
/**
 * The durations of each file of etcd's suites on a new machine, where the Go build takes 235 CPU seconds. Recorded
 * durations would mislead, because only one file of a run includes the build.
 */
const ETCD_SUITE = { seconds: 330, cpuSeconds: 465 };

/**
 * @typedef {object} Job
 * @property {string} id the stage's name and the path, such as `chaos-zab: test/server/chaos/kill.extended.test.ts`
 * @property {import("./stages.mjs").Stage} stage
 * @property {string} file the absolute path
 * @property {string} path relative to the checkout, with forward slashes
 * @property {boolean} cpuBound
 * @property {boolean} exclusive true for etcd's suites, beside which other tests run up to ten times slower
 * @property {number} seconds the expected elapsed time
 * @property {number} cpuSeconds the expected CPU time
 * @property {Job[]} [members] the jobs of a group that shares one process
 */

/**
 * @param {Map<string, import("./results.mjs").Pass>} passes
 * @returns {Job[]}
 */
export function jobsOf(stages, root, passes = new Map()) {
  return stages.flatMap((stage) =>
    stage.files.map((file) => {
      const path = relative(root, file).replaceAll(sep, "/");
      const id = `${stage.name}${stage.env.QUORATE_TEST_PACKAGE === undefined ? "" : " (package)"}: ${path}`;
      const isEtcdSuite = /^test\/etcd\/suites\/.*\.soak\./.test(path);
      const known = isEtcdSuite ? ETCD_SUITE : passes.get(id);
      const { seconds, cpuSeconds } = known ?? (/\.(soak|search)\./.test(path) ? UNRECORDED_SOAK : UNRECORDED);
      return { id, stage, file, path, cpuBound: stage.cpuBound, exclusive: isEtcdSuite, seconds, cpuSeconds };
    }),
  );
}

/** Orders jobs so that short ones fill the idle slots at the end of a run. Exclusive jobs follow. */
export function longestFirst(jobs) {
  return jobs.toSorted(
    (a, b) => a.exclusive - b.exclusive || b.seconds - a.seconds || b.stage.timeout - a.stage.timeout,
  );
}

/** Deals the jobs into `count` parts. The parts do not depend on the record of passes, which a run changes. */
export function split(jobs, count) {
  return Array.from({ length: count }, (_, part) => jobs.filter((_job, index) => index % count === part));
}

/** Returns the file with which a job's process starts. */
export function entryOf({ file, members }) {
  return members === undefined ? file : join(import.meta.dirname, "shared-process.mjs");
}

/**
 * Runs a job and returns the events of node:test. Node applies `timeout` only to tests, and would wait forever for a
 * process that has left a socket open. The file therefore also fails, and its process is stopped, if it runs no test
 * for that long.
 * @param {Job} job
 * @param {{ cwd: string, signal: AbortSignal, forceExit?: boolean, testSkipPatterns?: string[] }} options
 */
export async function runJob(job, { cwd, signal, ...runOptions }) {
  const { stage, members } = job;
  const file = entryOf(job);
  const { timeout } = stage;
  const execArgv = preloadsOf(members ?? [job], stage, cwd).flatMap((url) => ["--import", url]);
  execArgv.push("--throw-deprecation");
  if (runOptions.forceExit) execArgv.push("--import", import.meta.resolve("./blocking-output.mjs"));
  const idle = new AbortController();
  const running = new Set();
  const timer = setTimeout(() => {
    if (running.size > 0) return;
    const problem = `no test has run for ${timeout / 1_000} s, and the process has not exited`;
    idle.abort(new Error(`${problem}: close every client, server and timer that the tests start`));
  }, timeout);
  const events = [];
  const stream = run({
    files: [file],
    concurrency: 1,
    timeout,
    cwd,
    env: { ...process.env, ...stage.env, QUORATE_TEST_FILES: JSON.stringify(members?.map(({ path }) => path)) },
    execArgv,
    ...runOptions,
    signal: AbortSignal.any([signal, idle.signal]),
  });
  for await (const event of stream) {
    events.push(event);
    const { type, data } = event;
    // Node reports the file itself as a test too.
    if ((type !== "test:dequeue" && type !== "test:complete") || data.name === file) continue;
    // Each file of a group is a suite, which can hang while it loads.
    if (members !== undefined && data.nesting === 0) continue;
    const id = `${data.nesting} ${data.name}`;
    if (type === "test:dequeue") running.add(id);
    else running.delete(id);
    timer.refresh();
  }
  clearTimeout(timer);
  return events;
}

function preloadsOf(jobs, stage, root) {
  const preloads = stage.cpuBound ? [LOWER_PRIORITY] : [];
  if (jobs.some(({ file }) => usesFastCheck(file))) preloads.push(pathToFileURL(join(root, SEEDED_PROPERTIES)).href);
  if (stage.env.QUORATE_TEST_PACKAGE !== undefined) preloads.push(pathToFileURL(join(root, USE_PACKAGE)).href);
  if (stage.env.QUORATE_TEST_ETCD === "3.7") preloads.push(pathToFileURL(join(root, USE_CURRENT_ETCD)).href);
  return preloads;
}
