// The test runner's command line. It continues after a failure and prints totals at the end. See --help and
// scripts/tests/README.md.
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { engineNames } from "../src/server/consensus/engine-names.ts";
import { changedFiles, selectChanged } from "./tests/changed.mjs";
import { jobsOf } from "./tests/jobs.mjs";
import { DURATIONS, ResultLog, readPasses } from "./tests/results.mjs";
import { findStages, select, withPackage } from "./tests/stages.mjs";
import { SUITES, selectSuite } from "./tests/suites.mjs";
import { TestRun } from "./tests/test-run.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));

const { jobs, values } = await parseCommandLine();
const log = new ResultLog(resolve(values.results), { resume: values.resume });
const run = new TestRun(root, log, values);
await run.run(jobs, { isRequired: () => values["no-skips"] });
await run.finish();

async function parseCommandLine() {
  const all = findStages(root, engineNames, process.env);
  if (all.find(({ name }) => name === "unit").files.length === 0) usageError("there are no unit tests under src/");
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        suite: { type: "string", default: "quick" },
        changed: { type: "boolean" },
        since: { type: "string" },
        package: { type: "string" },
        resume: { type: "boolean", default: false },
        results: { type: "string", default: join(root, "test-results", "tests.jsonl") },
        "no-skips": { type: "boolean", default: false },
        record: { type: "boolean" },
        list: { type: "boolean" },
        help: { type: "boolean" },
      },
    });
    if (values.help) await exitWith(usage(all));
    const suite = selectSuite(all, values.suite, root);
    const named = positionals.length > 0 ? select(all, positionals, root) : undefined;
    const isByChange = values.changed || values.since !== undefined;
    const selected = isByChange ? await affectedStages(named ?? all, values) : (named ?? suite);
    const stages = values.package === undefined ? selected : withPackage(selected, resolve(values.package));
    const jobs = jobsOf(stages, root, readPasses(root));
    if (values.list) await exitWith(jobs.map(({ id }) => id));
    return { jobs, values };
  } catch (error) {
    return usageError(error.message);
  }
}

async function affectedStages(candidates, { suite, since = "HEAD" }) {
  const changed = changedFiles(root, since);
  if (changed.length === 0) await exitWith([`no file differs from ${since}: name an earlier commit with --since`]);
  const { stages, unused } = selectChanged(candidates, suite, changed, root);
  for (const path of unused) console.error(`no test of the ${suite} suite is known to use ${path}`);
  if (stages.length === 0) await exitWith(["no test was run"]);
  return stages;
}

function usage(all) {
  const rows = [
    ...Object.entries(SUITES).map(([suite, command]) => [command, `run the ${suite} suite`]),
    ["npm test -- STAGE|PATH ...", "run these stages or paths, whichever suite they are in"],
    ["... -- --changed", "run the suite's files that use an uncommitted change, and the changed test files"],
    ["... -- --since COMMIT", "like --changed, with all changes since this commit or branch"],
    ["... -- --package DIR", "run behaviour, frameworks and platforms on the installed package in DIR"],
    ["... -- --resume", "skip the files that passed in the previous run"],
    ["... -- --results FILE", "where to log the results (default: test-results/tests.jsonl)"],
    ["... -- --no-skips", "fail if a file skips a test or runs none"],
    ["... -- --record", `update the durations in ${DURATIONS}, for a release`],
    ["... -- --list", "list the selected files without running them"],
  ];
  return [
    ...rows.map(([command, text]) => command.padEnd(30) + text),
    "",
    `Stages: ${all.map(({ name }) => name).join(", ")}`,
  ];
}

async function exitWith(lines) {
  await new Promise((flushed) => process.stdout.write(lines.map((line) => `${line}\n`).join(""), flushed));
  process.exit(0);
}

function usageError(line) {
  process.stderr.write(`npm test: ${line}\n`);
  process.exit(2);
}
