// The program behind `.ci/run`: plans a run, runs its sections and then its tests.
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { engineNames } from "../../src/server/consensus/engine-names.ts";
import { jobsOf, longestFirst } from "../tests/jobs.mjs";
import { DURATIONS, ResultLog, readDurations, recordDurations } from "../tests/results.mjs";
import { allStages } from "../tests/stages.mjs";
import { TestRun } from "../tests/test-run.mjs";
import { BACKENDS, costOf, LIMIT_SECONDS, planRun, RESERVE_SECONDS, split, timeGuard } from "./plan.mjs";
import { runSections } from "./sections.mjs";

const USAGE = `.ci/run              static checks, the package, the core tests, recently changed backends and one slice of the rest
  --slice N          run slice N, without a time limit (default: chosen by the number of commits)
  --full             run everything, without a time limit
  --resume           skip what passed in the previous run; give the same other options
  --part I/N         run one of N equal parts, for parallel machines
  --record           store the durations in ${DURATIONS}
  --list             print the plan and its files without running them`;

const root = join(import.meta.dirname, "..", "..");
const startedMs = 1_000 * Number(process.env.QUORATE_TEST_STARTED ?? Date.now() / 1_000);
const elapsedSeconds = () => (Date.now() - startedMs) / 1_000;
const options = parseCommandLine();

// The application is outside the checkout, so that it cannot resolve the checkout's packages.
const temporary = mkdtempSync(join(tmpdir(), "quorate-ci-"));
process.once("exit", () => rmSync(temporary, { recursive: true, force: true }));
const application = join(temporary, "app");

const stages = allStages(root, engineNames, join(application, "node_modules", "quorate"));
const { core, extra, description } = choose(jobsOf(stages, root, readDurations(root)));
const share = new Set(split([...core, ...extra], options.parts)[options.part - 1]);
const jobs = [...longestFirst(core), ...longestFirst(extra)].filter((job) => share.has(job));
console.log(description.join("\n"));
if (options.list) console.log(jobs.map(({ id }) => id).join("\n"));
else await runAll();

async function runAll() {
  const log = new ResultLog(join(root, "test-results", options.full ? "full.jsonl" : "ci.jsonl"), options);
  const run = new TestRun(root, log);
  const needsPackage = ({ id, stage }) => stage.env.QUORATE_TEST_PACKAGE !== undefined && !log.hasPassed(id);
  const wanted = { checks: options.part === 1, installation: jobs.some(needsPackage) };
  const { isInstalled } = await runSections(run, log, { root, application, ...wanted });

  const isLimited = options.slice === undefined;
  const secondsLeft = () => LIMIT_SECONDS - RESERVE_SECONDS - elapsedSeconds();
  const deadline = AbortSignal.timeout(1_000 * Math.max(0, Math.floor(secondsLeft())));
  const inTime = timeGuard(
    core.filter((job) => share.has(job) && !log.hasPassed(job.id)),
    () => (isLimited ? secondsLeft() : Number.POSITIVE_INFINITY),
  );
  const notRun = [];
  const mayStart = async (job) => {
    const lacksPackage = needsPackage(job) && !(await isInstalled);
    const starts = inTime(job) && !lacksPackage;
    if (!starts) notRun.push(`  ${job.id} (${lacksPackage ? "the package is not installed" : "out of time"})`);
    return starts;
  };
  const stopped = await run.run(jobs, mayStart, (job) => (isLimited && extra.includes(job) ? deadline : undefined));
  notRun.push(...stopped.map(({ id }) => `  ${id} (stopped at the time limit)`));
  await isInstalled;

  const commits = new Set(Array.from(log.results.values(), ({ commit }) => commit));
  const summary = [
    ...description,
    ...(notRun.length > 0 ? [`NOT RUN (${notRun.length}); --slice runs without a time limit:`, ...notRun] : []),
    `${minutes(elapsedSeconds())}; results of ${[...commits].join(", ")}`,
  ];
  run.print(`\n${summary.join("\n")}\n`);
  await run.finish();
  if (options.record) recordDurations(root, log.results.values());
}

/** Returns the jobs that must run, those that run while there is time, and lines that describe them. */
function choose(all) {
  const size = (jobs) => `${jobs.length} files, about ${minutes(costOf(jobs))}`;
  if (options.full) return { core: all, extra: [], description: [`full run: ${size(all)}`] };
  const counter = options.slice ?? Number(git("rev-list", "--count", "HEAD"));
  const plan = planRun(all, { counter, backends: backendsByRecency() });
  const { core, backends, slice, sliceNumber, sliceCount, tooLong } = plan;
  if (options.slice > sliceCount) usageError(`--slice ${options.slice}: there are ${sliceCount} slices`);
  const folders = new Set(backends.map(({ path }) => path.split("/")[2]));
  return {
    core,
    extra: [...backends, ...slice],
    description: [
      `core: ${size(core)}`,
      `recently changed backends (${[...folders].join(", ")}): ${size(backends)}`,
      `slice ${sliceNumber} of ${sliceCount} (repeat it with .ci/run --slice ${sliceNumber}): ${size(slice)}`,
      ...longestFirst(slice).map(({ id }) => `  ${id}`),
      `too long for a slice, and run only by .ci/run --full: ${size(tooLong)}`,
      ...tooLong.map(({ id }) => `  ${id}`),
    ],
  };
}

/** Returns the folders of `src/client/backends`, the one with the latest commit first. */
function backendsByRecency() {
  const commitsSince = (backend) => {
    const last = git("rev-list", "-1", "HEAD", "--", `src/client/backends/${backend}`);
    return Number(git("rev-list", "--count", `${last}..HEAD`));
  };
  const ages = new Map(Object.values(BACKENDS).map((backend) => [backend, commitsSince(backend)]));
  return [...ages.keys()].sort((a, b) => ages.get(a) - ages.get(b));
}

function git(...args) {
  return execFileSync("git", args, { cwd: root, encoding: "utf8" }).trim();
}

function minutes(seconds) {
  return `${(seconds / 60).toFixed(1)} minutes`;
}

function parseCommandLine() {
  const flag = { type: "boolean", default: false };
  const flags = { full: flag, resume: flag, record: flag, list: flag, help: flag };
  let values;
  try {
    ({ values } = parseArgs({
      options: { ...flags, slice: { type: "string" }, part: { type: "string", default: "1/1" } },
    }));
  } catch (error) {
    usageError(error.message);
  }
  if (values.help) {
    console.log(USAGE);
    process.exit(0);
  }
  const { slice, full } = values;
  if (slice !== undefined && !/^[1-9]\d*$/.test(slice)) usageError(`--slice ${slice}: give a number from 1`);
  if (slice !== undefined && full) usageError("--full runs every slice: omit --slice");
  const [, part, parts] = (/^([1-9]\d?)\/([1-9]\d?)$/.exec(values.part) ?? []).map(Number);
  if (!(part <= parts)) usageError(`--part ${String(values.part)}: give a part and the number of parts, such as 2/3`);
  return { ...values, slice: slice === undefined ? undefined : Number(slice), part, parts };
}

function usageError(line) {
  console.error(`.ci/run: ${line}\n\n${USAGE}`);
  process.exit(2);
}
