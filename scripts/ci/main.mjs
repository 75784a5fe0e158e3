// The program behind `.ci/run`: selects the files of a run, and runs its sections and its tests.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { engineNames } from "../../src/server/consensus/engine-names.ts";
import { LATEST } from "../../test/upgrades/releases.ts";
import { jobsOf, longestFirst, split } from "../tests/jobs.mjs";
import { DURATIONS, ResultLog, readPasses } from "../tests/results.mjs";
import { allStages } from "../tests/stages.mjs";
import { isInRelease, runOf, suiteOf } from "../tests/suites.mjs";
import { TestRun } from "../tests/test-run.mjs";
import { BACKEND_PASSES, backendHashes, backendOf, recordBackendPasses, unchangedBackends } from "./backends.mjs";
import { changedJobs, mostUrgentFirst, needsOwnChange } from "./priority.mjs";
import { CHECK_IDS, PACKAGE_ID, Sections } from "./sections.mjs";

const REST_MINUTES = 30;
const USAGE = `.ci/run              the gate: npm test, static checks, the package, PostgreSQL, etcd, and the other backends that have changed
  --checks           only the gate's static checks, which include the API reference and the site
  --release          the tests of a release: the gate with every backend, and most .extended and .browser files
  --rest             tests outside the gate: first those of changed folders, then those whose last pass is oldest
  --search           mutants, fuzzing and long simulations, in the same order
  --changed          with --rest or --search: only the folders changed since a file's last pass, or since the release;
                     --rest also omits soak tests and the data of earlier releases, unless the file itself has changed
  --minutes N        the time limit of --rest (default: ${REST_MINUTES}) or of --search (default: none)
  --resume           skip what passed in the previous run; give the same other options
  --part I/N         run one of N equal parts, for parallel machines
  --record           update the durations in ${DURATIONS}, and the passes in ${BACKEND_PASSES}
  --list             print the checks and files in order, without running them`;

const root = join(import.meta.dirname, "..", "..");
const startedMs = 1_000 * Number(process.env.QUORATE_TEST_STARTED ?? Date.now() / 1_000);
const elapsedSeconds = () => (Date.now() - startedMs) / 1_000;
const options = parseCommandLine();

// The application is outside the checkout, so that it cannot resolve the checkout's packages.
const temporary = mkdtempSync(join(tmpdir(), "quorate-ci-"));
process.once("exit", () => rmSync(temporary, { recursive: true, force: true }));
const application = join(temporary, "app");

const stages = allStages(root, engineNames, join(application, "node_modules", "quorate"));
const passes = readPasses(root);
const all = jobsOf(stages, root, passes);
const hasGate = options.run === "gate" || options.run === "release";
const order = hasGate ? longestFirst : (list) => mostUrgentFirst(list, passes, root, LATEST);
const hashes = backendHashes(root);
const unchanged = unchangedBackends(root, hashes);
const currentRunOf = (job) => (unchanged.has(backendOf(job)) ? "rest" : runOf(job));
const selected = all.filter((job) =>
  options.run === "release" ? isInRelease(job) : currentRunOf(job) === options.run,
);
const part = split(selected, options.parts)[options.part - 1];
const hasChecks = hasGate && options.part === 1;
const isJudgedAlone = (job) => options.run === "rest" && needsOwnChange(job);
const jobs = options.changed ? changedJobs(part, passes, root, LATEST, isJudgedAlone) : part;
if (options.list) for (const id of idsInOrder()) console.log(id);
else await runAll();

function idsInOrder() {
  if (options.checks) return CHECK_IDS;
  // `.ci/run` gives these files to `npm test`, before it starts this program for the others.
  const isEarly = ({ stage, path }) => hasGate && options.parts === 1 && suiteOf(stage, path) === "quick";
  const idsOf = (list) => order(list).map(({ id }) => id);
  const [early, late] = [idsOf(jobs.filter(isEarly)), idsOf(jobs.filter((job) => !isEarly(job)))];
  return hasChecks ? [...early, ...CHECK_IDS, PACKAGE_ID, ...late] : late;
}

async function runAll() {
  const log = new ResultLog(join(root, "test-results", `${options.run}.jsonl`), options);
  const run = new TestRun(root, log, { record: options.record, remember: options.record || !hasGate });
  const secondsLeft = () => 60 * (options.minutes ?? Number.POSITIVE_INFINITY) - elapsedSeconds();
  const deadline = options.minutes && AbortSignal.timeout(Math.max(0, Math.floor(1_000 * secondsLeft())));
  const sections = new Sections(run, log, { root, application, deadline });
  if (hasChecks) {
    const stopOnFailure = options.run === "gate";
    const havePassed = await sections.check({ stopOnFailure });
    if (options.checks || (stopOnFailure && !havePassed)) return run.finish({ onlyChecks: true });
  }
  run.print(`${options.run}: ${jobs.length} files\n`);
  if (options.run === "gate" && unchanged.size > 0) {
    run.print(`not tested on their servers, because they are unchanged: ${[...unchanged].join(", ")}\n`);
  }
  const packageChecked = hasChecks ? sections.checkPackage() : undefined;
  const mayStart = ({ seconds, stage }) =>
    seconds <= secondsLeft() && (stage.env.QUORATE_TEST_PACKAGE === undefined || sections.install());
  const left = await run.run(jobs, { order, mayStart, deadline, isRequired: (job) => runOf(job) === "gate" });
  await packageChecked;
  if (options.record) recordBackendPasses(root, hashes, all, (id) => log.hasPassed(id));

  for (const { id, seconds } of left.filter((job) => job.seconds > 60 * options.minutes)) {
    run.print(`${id} needs at least --minutes ${Math.ceil(seconds / 60)}\n`);
  }
  const commits = new Set(Array.from(log.results.values(), ({ commit }) => commit));
  const count = `${jobs.length - left.length} of ${jobs.length} files ran in ${(elapsedSeconds() / 60).toFixed(1)} minutes`;
  run.print(`\n${options.run}: ${count}${commits.size > 0 ? `, on ${[...commits].join(", ")}` : ""}\n`);
  await run.finish();
}

function parseCommandLine() {
  const flag = { type: "boolean", default: false };
  const flags = {
    rest: flag,
    search: flag,
    release: flag,
    checks: flag,
    changed: flag,
    resume: flag,
    record: flag,
    list: flag,
    help: flag,
  };
  let values;
  try {
    ({ values } = parseArgs({
      options: { ...flags, minutes: { type: "string" }, part: { type: "string", default: "1/1" } },
    }));
  } catch (error) {
    usageError(error.message);
  }
  if (values.help) {
    console.log(USAGE);
    process.exit(0);
  }
  const [run = "gate", other] = ["rest", "search", "release"].filter((name) => values[name]);
  if (other !== undefined) usageError(`--${run} and --${other} are different runs: give one of them`);
  const { minutes = run === "rest" ? String(REST_MINUTES) : undefined } = values;
  if (minutes !== undefined) {
    if (!/^[1-9]\d{0,3}$/.test(minutes)) usageError(`--minutes ${minutes}: give a whole number from 1 to 9999`);
    if (!values.rest && !values.search) usageError("only --rest and --search have a time limit: omit --minutes");
  }
  if (values.changed && !values.rest && !values.search) usageError("--changed needs --rest or --search");
  const [, part, parts] = (/^([1-9]\d?)\/([1-9]\d?)$/.exec(values.part) ?? []).map(Number);
  if (!(part <= parts)) usageError(`--part ${String(values.part)}: give a part and the number of parts, such as 2/3`);
  if (values.checks && (run !== "gate" || parts > 1))
    usageError("--checks is a step of the whole gate: omit the other run or --part");
  return { ...values, run, minutes: minutes && Number(minutes), part, parts };
}

function usageError(line) {
  console.error(`.ci/run: ${line}\n\n${USAGE}`);
  process.exit(2);
}
