// Chooses the test jobs of a CI run from their recorded durations: a fixed core, the tests of the backends that changed
// most recently, and one slice of all other jobs. CONTRIBUTING.md describes the result.
import { createHash } from "node:crypto";
import { matches, SLOW, suiteOf } from "../tests/suites.mjs";

/** The planned time of each part on the reference machine, in seconds. The rest of the limit is for slower machines. */
export const BUDGET = { quick: 285, core: 960, backends: 180, slice: 270 };
export const LIMIT_SECONDS = 30 * 60;
/** Jobs outside the core are stopped this long before the limit. */
export const RESERVE_SECONDS = 60;
/** The reference machine has two cores, of which a run uses this much, and runs this many jobs at a time. */
const REFERENCE = { busyCores: 1.75, jobs: 6 };
/** A job that takes longer than this could not finish within the limit after the core has started. */
const MAX_JOB_SECONDS = 15 * 60;

/**
 * The core is the quick suite, and the integration tests that these globs match by stage name or path. The release and
 * simulator files are listed because they are chosen by what fits CI's budget, not by what kind of test they are.
 */
export const CORE = [
  SLOW,
  "test/release/{data,differential,edited-tests,planted-change,postgres-data,surface,types}.test.ts",
  "test/release/{flag-defaults,generated-programs,member-defaults,mixed-scenarios}.test.ts",
  "{behaviour,behaviour-postgres}",
  "test/simulation/{partition-latency,recipes,seeds,steps,three-phase,work}.test.ts",
];

/** Maps each folder of `test/backends` that tests one backend to that backend's folder in `src/client/backends`. */
export const BACKENDS = {
  consul: "consul",
  files: "files",
  hdfs: "files",
  kafka: "kafka",
  kubernetes: "kubernetes",
  postgres: "postgres",
  rabbitmq: "rabbitmq",
  redis: "redis",
  s3: "files",
  zookeeper: "zookeeper",
};

/** @typedef {import("../tests/jobs.mjs").Job} Job */

/** Returns the seconds that jobs add to a run on the reference machine, where either CPU time or slots are the limit. */
export function costOf(jobs) {
  const cost = ({ seconds, cpuSeconds }) => Math.max(cpuSeconds / REFERENCE.busyCores, seconds / REFERENCE.jobs);
  return jobs.reduce((sum, job) => sum + cost(job), 0);
}

/** @param {Job} job */
export function isCore({ stage, path }) {
  const suite = suiteOf(stage, path);
  if (suite === "quick") return stage.env.QUORATE_TEST_PACKAGE === undefined;
  return suite === "integration" && CORE.some((glob) => matches(glob, stage, path));
}

/**
 * @param {readonly Job[]} jobs all jobs
 * @param {{ counter: number, backends: readonly string[] }} options `counter` selects the slice. `backends` are folders
 *   of `src/client/backends`, the most recently changed first.
 * @returns {{ core: Job[], backends: Job[], slice: Job[], sliceNumber: number, sliceCount: number, tooLong: Job[] }}
 */
export function planRun(jobs, { counter, backends: recent }) {
  const others = jobs.filter((job) => !isCore(job)).sort((a, b) => hashOf(a.id) - hashOf(b.id));
  const fits = (job) => job.seconds <= MAX_JOB_SECONDS && costOf([job]) <= BUDGET.slice;
  const slices = split(others.filter(fits), Math.ceil(costOf(others.filter(fits)) / BUDGET.slice));
  const sliceNumber = ((counter + slices.length - 1) % slices.length) + 1;
  const slice = slices[sliceNumber - 1];

  const backends = [];
  for (const backend of recent) {
    const isOwn = ({ stage, path }) =>
      stage.name === "backends" && BACKENDS[path.split("/")[2]] === backend && suiteOf(stage, path) === "integration";
    const own = others.filter((job) => isOwn(job) && !slice.includes(job));
    if (backends.length > 0 && costOf([...backends, ...own]) > BUDGET.backends) break;
    backends.push(...own);
  }
  const tooLong = others.filter((job) => !fits(job));
  return { core: jobs.filter(isCore), backends, slice, sliceNumber, sliceCount: slices.length, tooLong };
}

/** Splits jobs into `count` groups of about equal cost. The same jobs always give the same groups. */
export function split(jobs, count) {
  const groups = Array.from({ length: Math.max(1, count) }, () => ({ jobs: [], cost: 0 }));
  for (const job of jobs.toSorted((a, b) => costOf([b]) - costOf([a]))) {
    const cheapest = groups.reduce((best, group) => (group.cost < best.cost ? group : best));
    cheapest.jobs.push(job);
    cheapest.cost += costOf([job]);
  }
  return groups.map((group) => group.jobs);
}

/**
 * Returns the check that keeps a run within its limit on a slow machine. A core job always starts. Another job starts only
 * if it, and the core jobs that have not started, are expected to end in time.
 * @param {readonly Job[]} core
 * @param {() => number} secondsLeft
 * @returns {(job: Job) => boolean}
 */
export function timeGuard(core, secondsLeft) {
  const waiting = new Set(core);
  // A job can take half as long again as recorded, depending on the jobs beside it.
  return (job) => waiting.delete(job) || 1.5 * Math.max(job.seconds, costOf([...waiting, job])) <= secondsLeft();
}

function hashOf(id) {
  return createHash("sha256").update(id).digest().readUInt32BE();
}
